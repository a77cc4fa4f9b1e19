# The permissions that nodes need to upgrade their own cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shoal
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shoal
rules:
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [create, get, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shoal
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: shoal
subjects:
  - kind: ServiceAccount
    name: shoal
