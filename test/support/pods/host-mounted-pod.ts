/** Pods for lab machines that need no registry. The built-in image is empty, so the pods mount the machine's files. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { LabFleet } from '../lab/lab-fleet.ts'

/** The path of node on the machines. */
export function findNodeBinary(fleet: Pick<LabFleet, 'on'>): Promise<string> {
  return fleet.on('m1', 'readlink /proc/$(systemctl show -P MainPID flotilla-agent)/exe')
}

/** A pod spec that runs one of the machine's programs once. */
export function buildHostMountedPod(command: readonly string[], machine?: string): Pod['spec'] {
  // A Node.js that is not the system's is mounted below /opt.
  const directories = { usr: '/usr', lib: '/lib', lib64: '/lib64', opt: '/opt' }
  const names = Object.entries(directories)
  return {
    ...(machine && { nodeName: machine }),
    restartPolicy: 'Never',
    volumes: names.map(([name, path]) => ({ name, hostPath: { path, type: 'Directory' } })),
    containers: [
      {
        name: 'c',
        image: 'flotilla/sandbox:1',
        command: [...command],
        volumeMounts: names.map(([name, mountPath]) => ({ name, mountPath, readOnly: true })),
      },
    ],
  } as Pod['spec']
}

/** Adds a host directory, through which tests can reach the pod while other components are down. */
export function withHostDirectory(spec: Pod['spec'], path: string): Pod['spec'] {
  const [container] = spec.containers
  const volumes = [...(spec.volumes ?? []), { name: 'own', hostPath: { path, type: 'DirectoryOrCreate' } }]
  const volumeMounts = [...(container?.volumeMounts ?? []), { name: 'own', mountPath: path }]
  return { ...spec, volumes, containers: [{ ...container, volumeMounts }] } as Pod['spec']
}
