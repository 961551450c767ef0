# A pod that sees the hand-ins of all seats (docs/teaching/kubernetes.md). Replace IMAGE with the seats' image.
apiVersion: v1
kind: Pod
metadata:
  name: grade
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 0
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: grade
      image: IMAGE
      command: [sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: course, mountPath: /course, readOnly: true }
        - { name: hand-ins, mountPath: /hand-ins, readOnly: true }
        - { name: grades, mountPath: /grades }
  volumes:
    - { name: course, configMap: { name: course, optional: true } }
    - { name: hand-ins, persistentVolumeClaim: { claimName: hand-ins } }
    - { name: grades, emptyDir: {} }
