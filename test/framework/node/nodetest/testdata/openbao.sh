# Starts the external OpenBao server that docs/install/manual.md requires and initializes it on the first
# run. The server uses auto-unseal.
export BAO_ADDR=https://10.88.0.1:8200 BAO_CACERT=ca.pem
if [ ! -f openbao.hcl ]; then
	install -m 0755 bao /usr/local/bin/bao
	mkdir /var/lib/openbao
	head -c 32 /dev/urandom > seal.key
	cat > openbao.hcl <<'CONFIG'
api_addr     = "https://10.88.0.1:8200"
cluster_addr = "https://10.88.0.1:8201"
storage "raft" {
  path    = "/var/lib/openbao"
  node_id = "openbao"
}
seal "static" {
  current_key_id = "1"
  current_key    = "file:///install/seal.key"
}
listener "tcp" {
  address       = "10.88.0.1:8200"
  tls_cert_file = "openbao.pem"
  tls_key_file  = "openbao-key.pem"
}
CONFIG
fi
bao server -config=openbao.hcl >> /var/log/openbao.log 2>&1 &
until [ -f token ]; do
	bao operator init -recovery-shares=1 -recovery-threshold=1 -format=json 2>/dev/null |
		sed -n 's/.*"root_token": "\(.*\)".*/\1/p' | grep . > root-token && mv root-token token || sleep 0.1
done
until bao status 2>/dev/null | grep -q 'HA Mode *active'; do sleep 0.1; done
