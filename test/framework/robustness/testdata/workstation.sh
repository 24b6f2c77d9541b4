# Sets up the network, the cluster's CA and OpenBao's configuration.
ip link add lan up address 02:00:00:00:00:01 type bridge
for address in 10.88.0.1 10.88.0.2; do ip addr add $address/16 dev lan; done # OpenBao and etcd
ip route add default via 10.88.0.3 # kubeadm selects an address by the default route

mkdir /var/lib/openbao backups
head -c 32 /dev/urandom > seal.key
cat > openbao.hcl <<'END'
api_addr     = "https://10.88.0.1:8200"
cluster_addr = "https://10.88.0.1:8201"
storage "raft" {
  path                   = "/var/lib/openbao"
  node_id                = "openbao"
  performance_multiplier = 1
}
seal "static" {
  current_key_id = "1"
  current_key    = "file:///install/seal.key"
}
listener "tcp" {
  address       = "10.88.0.1:8200"
  tls_cert_file = "/install/openbao.pem"
  tls_key_file  = "/install/openbao-key.pem"
}
END

cat > kubeadm.yaml <<'END'
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.37.2
encryptionAlgorithm: ECDSA-P256 # faster to generate than RSA
controlPlaneEndpoint: api.example.net:6443
etcd:
  external: {endpoints: ["http://10.88.0.2:2379"]}
apiServer:
  extraArgs:
    - {name: etcd-compaction-interval, value: 5s}
    # These histograms make up most of each scrape.
    - name: disabled-metrics
      value: "apiserver_request_duration_seconds,apiserver_request_sli_duration_seconds,apiserver_request_body_size_bytes,\
        apiserver_response_sizes,apiserver_watch_events_sizes,apiserver_watch_list_duration_seconds,\
        apiserver_watch_cache_read_wait_seconds,etcd_request_duration_seconds,\
        apiserver_watch_events_dispatch_duration_seconds,apiserver_watch_cache_initialization_duration_seconds,\
        apiserver_admission_controller_admission_duration_seconds,informer_processing_latency_seconds,\
        workqueue_work_duration_seconds,workqueue_queue_duration_seconds"
END
for ca in ca front-proxy-ca; do kubeadm init phase certs $ca --config kubeadm.yaml; done
kubeadm init phase certs sa
kubeadm init phase kubeconfig super-admin --config kubeadm.yaml
ln -s super-admin.conf /etc/kubernetes/admin.conf
