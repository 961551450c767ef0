# replab's seats for the Zero to JupyterHub chart, in a namespace with Pod Security `restricted` (docs/teaching/kubernetes.md).
# Your own values file adds the image, the login and the address.

hub:
  config:
    JupyterHub:
      # The chart's default accepts any password. This one admits nobody until you configure it.
      authenticator_class: generic-oauth
      # After a seat was stopped, a reload starts it again.
      implicit_spawn_seconds: 1
      # Otherwise a terminal in another tab would keep working.
      shutdown_on_logout: true
    KubeSpawner:
      pod_security_context:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
        # By default each start makes all files writable for the group, which PostgreSQL refuses.
        fsGroupChangePolicy: OnRootMismatch
      container_security_context:
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      # The time in which replab completes its hand-in.
      delete_grace_period: 45

proxy:
  service:
    type: ClusterIP

cull:
  timeout: 1800
  every: 60

singleuser:
  cmd: [bash, /usr/local/lib/replab/seat/start.sh]
  uid: 1000
  fsGid: 1000
  cpu: { guarantee: 0.15, limit: 1 }
  memory: { guarantee: 256M, limit: 512M }
  extraEnv:
    SEAT_IDLE_SECONDS: "1800"
    SEAT_OPTIONS: ""
    TEACHERS: ""

  storage:
    capacity: 2Gi
    homeMountPath: /home/student
    extraVolumes:
      - { name: tmp, emptyDir: { sizeLimit: 64Mi } }
      - { name: course, configMap: { name: course, optional: true } }
      - { name: hand-ins, persistentVolumeClaim: { claimName: hand-ins } }
    extraVolumeMounts:
      - { name: tmp, mountPath: /tmp }
      - { name: course, mountPath: /course, readOnly: true }
      - { name: hand-ins, mountPath: /hand-ins, subPath: "{unescaped_username}.replab-seat" }

  # That would need a privileged container. The network policy blocks the metadata address too.
  cloudMetadata:
    blockWithIptables: false

  # Besides the hub and DNS, a seat reaches only the port at which the teacher's seat shares a class.
  networkPolicy:
    egressAllowRules:
      nonPrivateIPs: false
    egress:
      - to: [{ podSelector: { matchLabels: { component: singleuser-server } } }]
        ports: [{ port: 7432 }]
    ingress:
      - from: [{ podSelector: { matchLabels: { component: singleuser-server } } }]
        ports: [{ port: 7432 }]
