# The OpenBao objects of one cluster, under the names that `kubectl baokms init` uses by default.
# See docs/install/opentofu.md.

terraform {
  required_providers {
    vault = {
      source  = "hashicorp/vault"
      version = "~> 5.9"
    }
  }
}

variable "cluster" {
  description = "The cluster name that you pass to init."
  type        = string
}

resource "vault_mount" "transit" {
  type = "transit"
  path = "transit-kms"

  lifecycle {
    # Deleting the mount deletes its keys, regardless of their deletion_allowed setting.
    prevent_destroy = true
  }
}

# Without this setting, an encrypt request can create a missing key.
resource "vault_generic_endpoint" "disable_upsert" {
  path           = "${vault_mount.transit.path}/config/keys"
  data_json      = jsonencode({ disable_upsert = true })
  disable_delete = true
}

resource "vault_transit_secret_backend_key" "cluster" {
  backend = vault_mount.transit.path
  name    = var.cluster
  type    = "aes256-gcm96"

  lifecycle {
    prevent_destroy = true
    # A retirement raises both minimums. Otherwise, the next apply would lower them again.
    ignore_changes = [min_decryption_version, min_encryption_version]
  }
}

# These are the rules that `bao-kms-provider policy openbao` prints.
resource "vault_policy" "provider" {
  name   = "${vault_mount.transit.path}/${var.cluster}"
  policy = <<-END
    path "${vault_mount.transit.path}/keys/${var.cluster}" { capabilities = ["read"] }
    path "${vault_mount.transit.path}/config/keys" { capabilities = ["read"] }
    path "${vault_mount.transit.path}/encrypt/${var.cluster}" { capabilities = ["update"] }
    path "${vault_mount.transit.path}/decrypt/${var.cluster}" { capabilities = ["update"] }
    path "sys/capabilities-self" { capabilities = ["update"] }
    path "auth/token/renew-self" { capabilities = ["update"] }
  END
}

# init creates the role in this mount. An update of a vault_cert_auth_backend_role would admit a
# revoked node again, even with ignore_changes.
resource "vault_auth_backend" "cert" {
  type = "cert"
  path = "cert-kms"
}
