apiVersion: v2
name: meridian
description: A multi-Region key management service that is compatible with AWS KMS
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.31.0-0"
keywords: [kms, encryption, key-management]
