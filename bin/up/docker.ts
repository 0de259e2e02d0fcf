/** Docker's services on an isolated machine. */
import { existsSync } from 'node:fs'
import { installAdvice } from '../../lib/os/install-advice.ts'
import type { MachineFile, MachineUnit } from '../lab/machine-files.ts'

/** Machines share the host's /usr. */
const DOCKERD = ['/usr/bin/dockerd', '/usr/sbin/dockerd'].find(existsSync)

/** A notice for `up` to print; undefined if machines can run pods. */
export const MISSING_DOCKER_NOTICE =
  DOCKERD === undefined
    ? `Machines cannot run pods: Docker is not installed on this host; ${installAdvice('docker.io')}.`
    : undefined

/** Socket activation keeps Docker from running on machines without pods. */
const DOCKER_SOCKET = `[Unit]
Description=Docker's socket

[Socket]
ListenStream=/run/docker.sock
SocketMode=0660

[Install]
WantedBy=sockets.target
`

const SERVICE_SETTINGS = `Type=notify
LimitNOFILE=65536
Delegate=yes
KillMode=process
Restart=on-failure`

/** dockerd uses a running containerd. If it has to start its own, each restart takes over a second longer. */
const DOCKER_SERVICE = `[Unit]
Description=Docker
Requires=docker.socket
Wants=containerd.service
After=docker.socket containerd.service

[Service]
ExecStart=${DOCKERD} --host fd:// --live-restore
${SERVICE_SETTINGS}
`

const CONTAINERD_SERVICE = `[Unit]
Description=containerd

[Service]
ExecStart=containerd
${SERVICE_SETTINGS}
`

/** The root is that of a containerd started by dockerd, where an existing machine may have its images. */
const CONTAINERD_CONFIG = `version = 2
root = "/var/lib/docker/containerd/daemon"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
`

/** Empty if Docker is not installed. */
export function dockerSetup(): { readonly files: MachineFile[]; readonly units: MachineUnit[] } {
  if (DOCKERD === undefined) return { files: [], units: [] }
  return {
    files: [{ path: '/etc/containerd/config.toml', content: CONTAINERD_CONFIG }],
    units: [
      { name: 'docker.socket', content: DOCKER_SOCKET, enable: true },
      { name: 'docker.service', content: DOCKER_SERVICE },
      { name: 'containerd.service', content: CONTAINERD_SERVICE },
    ],
  }
}
