# Makes `tofu init` take the Vault provider from a local mirror, because the machine has no network.
cat > "$TF_CLI_CONFIG_FILE" <<'CONFIG'
provider_installation {
  filesystem_mirror {
    path = "/opt/mirror"
  }
}
CONFIG
source=$(tofu providers -no-color | sed -n 's/.*provider\[\(.*\)\].*/\1/p')
for provider in /opt/servers/terraform-provider-vault_v*; do
	install -D -t "/opt/mirror/$source/${provider##*_v}/linux_amd64" "$provider"
done
