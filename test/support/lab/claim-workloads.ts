/** Workloads with persistent volumes on lab machines. Their programs are the machine's own. */
import { PersistentVolume, PersistentVolumeClaim, Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { isActive, isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { buildHostMountedPod } from '../pods/host-mounted-pod.ts'
import { until } from '../until.ts'

export const IDLE = 'trap "exit 0" TERM; /usr/bin/sleep 10000 & wait'

/** Runs a shell script, with each claim mounted at `/NAME`. */
export function buildClaimPod(script: string, claims: readonly string[]): Pod['spec'] {
  const { volumes = [], containers } = buildHostMountedPod(['/usr/bin/bash', '-c', script])
  const mounts = claims.map((name) => ({ name, mountPath: `/${name}` }))
  return {
    automountServiceAccountToken: false,
    volumes: [...volumes, ...claims.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }))],
    containers: containers.map((one) => ({ ...one, volumeMounts: [...(one.volumeMounts ?? []), ...mounts] })),
  } as Pod['spec']
}

export function claimWorkloads(admin: ApiClient, namespace = 'default') {
  const inside = { namespace }
  return {
    createClaim: (name: string, storage = '1Gi') => {
      const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage } } }
      return admin.create(PersistentVolumeClaim, { metadata: { name }, spec }, inside)
    },
    /** Its pod is `NAME-0`. */
    createSet: (name: string, spec: Pod['spec']) => {
      const labels = { app: name }
      const set = { serviceName: name, selector: { matchLabels: labels }, template: { metadata: { labels }, spec } }
      return admin.create(StatefulSet, { metadata: { name }, spec: set as never }, inside)
    },
    /** Where the claim's data is now. */
    locate: async (claim: string) => {
      const { volumeName = '' } = (await admin.get(PersistentVolumeClaim, claim, inside)).spec
      const machine = directoryMachine(await admin.get(PersistentVolume, volumeName)) ?? ''
      return { machine, volumeName, path: `/var/lib/flotilla/agent/volumes/${volumeName}` }
    },
    readyPod: (name: string, machine?: string) => {
      const check = async () => {
        const pod = await admin.get(Pod, name, inside)
        if (isActive(pod) && isReady(pod) && (machine ?? pod.spec.nodeName) === pod.spec.nodeName) return pod
        throw new Error(JSON.stringify([pod.spec.nodeName, pod.status?.containerStatuses ?? pod.status]))
      }
      return until(check, { what: `pod ${name} is ready`, timeoutMs: 120_000 })
    },
  }
}
