# Takes the place of the StatefulSet in shoal.yaml, for `--infrastructure kubernetes`. Its pods have no persistent
# storage, so the cluster loses its functions and data if they all stop at once.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal
spec:
  replicas: 3
  selector:
    matchLabels:
      app: shoal
      # Distinguishes these pods from those of the next release, which share the same Services.
      turn: first
  # Start each new pod before stopping an old one. A pod is ready once it holds its share of the code.
  minReadySeconds: 5
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: shoal
        turn: first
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
        # Deleted with the pod. A terminating pod first hands its code over to the pods that remain.
        - name: data
          emptyDir: {}
        - name: tmp
          emptyDir: {}
