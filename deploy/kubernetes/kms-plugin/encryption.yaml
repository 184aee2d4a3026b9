# For kube-apiserver --encryption-provider-config.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - kms:
          apiVersion: v2
          name: meridian
          endpoint: unix:///run/meridian/kms.sock
          timeout: 3s
      # Reads Secrets that are not encrypted yet. Remove it after all were written again.
      - identity: {}
