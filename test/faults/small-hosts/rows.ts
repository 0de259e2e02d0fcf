/** The table of loads, and the manifests of the workloads that produce them. None has requests or limits. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

export type WorkloadKind = 'pod' | 'unit'

export interface Resource {
  /** The first argument of load.pl. */
  readonly name: string
  /** Of the rates, per second. */
  readonly unit: string
  readonly fast: number
  readonly slow: number
  /** The load would use it up, so it must be stopped or refused. Other resources only have to be shared. */
  readonly isFinite: boolean
  /** How `status` refers to it. */
  readonly words: RegExp
  readonly needsVolume?: boolean
}

export interface Load {
  /** Of the Deployment or the Unit. It does not reveal the resource, which `status` has to name by itself. */
  readonly name: string
  readonly kind: WorkloadKind
  readonly resource: Pick<Resource, 'name' | 'needsVolume'>
  readonly rate: number
  /** Pins the workload. */
  readonly host?: string
  /** Keeps a Unit with its state while the host is off, as a claim keeps a pod. */
  readonly failover?: 'none'
}

export interface Row extends Load {
  /** Such as "memory/pod/fast". */
  readonly title: string
  readonly resource: Resource
}

const RESOURCES: readonly Resource[] = [
  { name: 'cpu', unit: 'processes', fast: 32, slow: 2, isFinite: false, words: /CPU/ },
  { name: 'log', unit: 'MiB', fast: 100, slow: 10, isFinite: false, words: /\blog|disk/ },
  { name: 'io', unit: 'MiB', fast: 1_000, slow: 20, isFinite: false, words: /I\/O|disk/, needsVolume: true },
  { name: 'memory', unit: 'MiB', fast: 1_000, slow: 30, isFinite: true, words: /memory/i },
  { name: 'tasks', unit: 'tasks', fast: 5_000, slow: 100, isFinite: true, words: /tasks|processes/ },
  { name: 'disk', unit: 'MiB', fast: 500, slow: 100, isFinite: true, words: /disk|space/i, needsVolume: true },
  { name: 'inodes', unit: 'files', fast: 10_000, slow: 1_000, isFinite: true, words: /inodes/, needsVolume: true },
]

const HOST_LABEL = 'kubernetes.io/hostname'

export const LOAD_PROGRAM = readFileSync(join(import.meta.dirname, 'load.pl'), 'utf8')
/** Where Units find the program. */
export const LOAD_PATH = '/usr/local/bin/load.pl'

export function listRows(): Row[] {
  const rows: Row[] = []
  for (const speed of ['fast', 'slow'] as const)
    for (const resource of RESOURCES)
      for (const kind of ['pod', 'unit'] as const) {
        const name = `worker-${String(rows.length + 1).padStart(2, '0')}`
        rows.push({ title: `${resource.name}/${kind}/${speed}`, name, kind, resource, rate: resource[speed] })
      }
  return rows
}

/** FLOTILLA_TEST_ROWS is a regular expression for the titles, such as "memory|tasks/pod/fast". */
export function isSelected(title: string): boolean {
  return new RegExp(process.env.FLOTILLA_TEST_ROWS ?? '').test(title)
}

/** The argument of `flotilla delete`. */
export function referenceTo({ kind, name }: Load): string {
  return kind === 'pod' ? `deployment/${name}` : `unit/${name}.service`
}

function unitManifest({ name, resource, rate, host, failover }: Load, address: string): object {
  const content = [
    '[Service]',
    `ExecStart=/usr/bin/perl ${LOAD_PATH} ${resource.name} ${rate} /var/lib/${name}/load-files ${address}`,
    'Restart=always',
    ...(resource.needsVolume ? [`StateDirectory=${name}`] : []),
  ].join('\n')
  const placement = host && { machineSelector: { matchLabels: { [HOST_LABEL]: host } } }
  const spec = { content, placement, failover }
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: `${name}.service` }, spec }
}

function podManifests({ name, resource, rate, host }: Load, address: string, image: string): object[] {
  // Kubernetes reads "$$" in a command as an escaped "$".
  const program = LOAD_PROGRAM.replaceAll('$$', () => '$$$$')
  const command = ['perl', '-e', program, resource.name, String(rate), '/data/load-files', address]
  const volumes = resource.needsVolume ? [{ name: 'data', persistentVolumeClaim: { claimName: name } }] : []
  const volumeMounts = volumes.map((volume) => ({ name: volume.name, mountPath: '/data' }))
  const container = { name: 'main', image, command, volumeMounts, securityContext: { runAsUser: 0 } }
  const labels = { app: name }
  const pinning = host && { nodeSelector: { [HOST_LABEL]: host } }
  const template = {
    metadata: { labels },
    spec: { terminationGracePeriodSeconds: 1, containers: [container], volumes, ...pinning },
  }
  const deployment = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template },
  }
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } } },
  }
  return resource.needsVolume ? [claim, deployment] : [deployment]
}

/** The workload reports to `address`. A pod's image must have Perl. */
export function manifestsOf(load: Load, address: string, image: string): object[] {
  return load.kind === 'unit' ? [unitManifest(load, address)] : podManifests(load, address, image)
}
