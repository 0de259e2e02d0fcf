/** A replicated HTTP server behind a Service, as Units and as pods. Each replica takes 4 to 5 s to become ready. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildHostMountedPod, withHostDirectory } from '../pods/host-mounted-pod.ts'

/** Runs a shell script as root on one machine, and returns its output. */
export type Shell = (script: string) => Promise<string>

export const DIRECTORY = '/var/lib/availability'
const PORT = 8080
const READINESS_PROBE = { httpGet: { path: '/', port: PORT }, periodSeconds: 1, timeoutSeconds: 5 }
const RESOURCES = { requests: { cpu: '100m' } }

export interface ServerOptions {
  /** Of the workload and its Service, and the value of their label `app`. */
  readonly name: string
  /** The version `broken` never becomes ready. */
  readonly version?: string
  /** Gives each replica a state directory or a claim. */
  readonly isStateful?: boolean
  /** Creates a Global unit or a DaemonSet for the machines with this value of the label `role`. */
  readonly onEachMachineWithRole?: string
  readonly readinessProbe?: object
  /** Overrides fields of the workload's spec. */
  readonly spec?: object
}

/** Required on every machine that runs a replica or the client. The programs need only perl-base. */
export async function installPrograms(shell: Shell): Promise<void> {
  const server = readFileSync(join(import.meta.dirname, 'server.pl'), 'base64')
  const client = readFileSync(join(import.meta.dirname, 'client.pl'), 'base64')
  await shell(`mkdir -p ${DIRECTORY} && echo ${server} | base64 -d >${DIRECTORY}/server.pl`)
  await shell(`echo ${client} | base64 -d >${DIRECTORY}/client.pl`)
}

/** Replicas that start on a stalled machine stay unready until the stall ends. Running ones are unaffected. */
export async function setStalled(shell: Shell, isStalled: boolean): Promise<void> {
  await shell(`${isStalled ? 'touch' : 'rm -f'} ${DIRECTORY}/stalled`)
}

function serverCommand(version: string): string[] {
  return ['/usr/bin/perl', `${DIRECTORY}/server.pl`, String(PORT), version]
}

/** The Unit `NAME@.service`, with two instances. */
export function buildUnitServers(options: ServerOptions): object {
  const {
    name,
    version = '1',
    isStateful,
    onEachMachineWithRole: role,
    readinessProbe = READINESS_PROBE,
    spec,
  } = options
  const global = role ? `[X-Fleet]\nGlobal=true\nMachineMetadata=role=${role}\n` : ''
  const state = isStateful ? `StateDirectory=${name}-%i\n` : ''
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name: role ? `${name}.service` : `${name}@.service` },
    spec: {
      ...(!role && { replicas: 2 }),
      content: `[Service]\nExecStart=${serverCommand(version).join(' ')}\n${state}${global}`,
      template: { labels: { app: name } },
      ports: [{ port: PORT }],
      readinessProbe,
      resources: RESOURCES,
      ...spec,
    },
  }
}

/** A Deployment or StatefulSet with two pods, which have no preStop hook. */
export function buildPodServers(options: ServerOptions): object {
  const {
    name,
    version = '1',
    isStateful,
    onEachMachineWithRole: role,
    readinessProbe = READINESS_PROBE,
    spec,
  } = options
  const labels = { app: name }
  const pod = withHostDirectory(buildHostMountedPod(serverCommand(version)), DIRECTORY)
  const containers = pod.containers.map((container) => ({
    ...container,
    readinessProbe,
    resources: RESOURCES,
    // A writable hostPath would count as local data, which a rebalance does not move.
    volumeMounts: [
      ...(container.volumeMounts ?? []).map((mount) => ({ ...mount, readOnly: true })),
      ...(isStateful ? [{ name: 'data', mountPath: '/data' }] : []),
    ],
  }))
  const replicatedKind = isStateful ? 'StatefulSet' : 'Deployment'
  const claim = {
    metadata: { name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
  }
  return {
    apiVersion: 'apps/v1',
    kind: role ? 'DaemonSet' : replicatedKind,
    metadata: { name },
    spec: {
      ...(!role && { replicas: 2 }),
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { ...pod, containers, restartPolicy: 'Always', nodeSelector: { role } } },
      ...(isStateful && { serviceName: name, podManagementPolicy: 'Parallel', volumeClaimTemplates: [claim] }),
      ...spec,
    },
  }
}

export function buildService(name: string): object {
  const spec = { selector: { app: name }, ports: [{ port: 80, targetPort: PORT }] }
  return { apiVersion: 'v1', kind: 'Service', metadata: { name }, spec }
}

/** The input for `apply -f -`. */
export function toManifest(items: readonly object[]): string {
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
}
