# A three-node cluster. First run: kubectl create secret generic shoal --from-literal=key="$(shoal key generate)"
apiVersion: v1
kind: Service
metadata:
  name: shoal-nodes
spec:
  # Resolves to every pod, ready or not, so that new nodes can find their peers.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: shoal
  ports:
    - name: gossip
      port: 7946
      protocol: UDP
---
apiVersion: v1
kind: Service
metadata:
  name: shoal
spec:
  selector:
    app: shoal
  ports:
    - name: http
      port: 80
      targetPort: http
---
# Serves only domains. The Service above also reaches the admin API, so keep that one inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: shoal-public
spec:
  type: LoadBalancer
  # Preserves the clients' addresses.
  externalTrafficPolicy: Local
  selector:
    app: shoal
  ports:
    - name: http
      port: 80
      targetPort: public
    - name: https
      port: 443
      targetPort: public-tls
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal
  labels:
    storage: persistent
spec:
  serviceName: shoal-nodes
  # After a stop of all pods, none must wait for another to be ready.
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app: shoal
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app: shoal
    spec:
      # An upper bound; a pod exits as soon as it is done. It allows for 600 s to hand over code,
      # 2 s to notify peers, SHOAL_LINGER, the longest function timeout (30 s by default) for calls
      # and again for waitUntil tasks, 30 s for slow clients, and a 5 s margin.
      terminationGracePeriodSeconds: 707
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise, each start would make the private files in /data readable by the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: shoal
      containers:
        - name: node
          image: registry.example.org/shoal:1
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SHOAL_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SHOAL_KEY
              valueFrom:
                secretKeyRef:
                  name: shoal
                  key: key
            - name: SHOAL_BIND
              value: $(POD_IP):7946
            - name: SHOAL_RPC
              value: $(POD_IP):7947
            - name: SHOAL_DATA
              value: $(POD_IP):7948
            - name: SHOAL_PUBLIC
              value: $(POD_IP):8000
            - name: SHOAL_PUBLIC_TLS
              value: $(POD_IP):8443
            # Uncomment to obtain certificates, and to deploy from outside the cluster.
            # - name: SHOAL_ACME_EMAIL
            #   value: ops@example.org
            # - name: SHOAL_ADMIN_DOMAIN
            #   value: admin.example.org
            - name: SHOAL_JOIN
              value: shoal-nodes:7946
            # Must exceed the time Kubernetes takes to stop routing to a terminating pod.
            - name: SHOAL_LINGER
              value: 10s
          ports:
            - name: http
              containerPort: 8080
            - name: public
              containerPort: 8000
            - name: public-tls
              containerPort: 8443
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  # Each node keeps its functions and data when its pod stops.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: shoal
