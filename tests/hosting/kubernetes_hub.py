"""The hub of kubernetes.sh. It gives KubeSpawner the seat settings of the shipped values file, as the chart would."""

import os
from pathlib import Path

import yaml

c = get_config()  # noqa: F821
values = yaml.safe_load((Path(__file__).parents[2] / "assets/hosting/kubernetes/values.yaml").read_text())
seat = values["singleuser"]
storage = seat["storage"]

for section, settings in values["hub"]["config"].items():
    c[section].update(settings)

c.JupyterHub.authenticator_class = "dummy"
c.Authenticator.allow_all = True
c.JupyterHub.ip = c.JupyterHub.hub_ip = "10.77.0.1"

c.JupyterHub.spawner_class = "kubespawner.KubeSpawner"
c.KubeSpawner.namespace = "class"
c.KubeSpawner.image = os.environ["image"]
c.KubeSpawner.start_timeout = c.KubeSpawner.http_timeout = 180
c.KubeSpawner.poll_interval = 1

c.KubeSpawner.cmd = seat["cmd"]
c.KubeSpawner.uid = seat["uid"]
c.KubeSpawner.fs_gid = seat["fsGid"]
c.KubeSpawner.environment = seat["extraEnv"]
c.KubeSpawner.cpu_guarantee = seat["cpu"]["guarantee"]
c.KubeSpawner.cpu_limit = seat["cpu"]["limit"]
c.KubeSpawner.mem_guarantee = seat["memory"]["guarantee"]
c.KubeSpawner.mem_limit = seat["memory"]["limit"]

c.KubeSpawner.storage_pvc_ensure = True
c.KubeSpawner.storage_capacity = storage["capacity"]
c.KubeSpawner.volumes = [{"name": "home", "persistentVolumeClaim": {"claimName": "{pvc_name}"}}, *storage["extraVolumes"]]
c.KubeSpawner.volume_mounts = [{"name": "home", "mountPath": storage["homeMountPath"]}, *storage["extraVolumeMounts"]]
