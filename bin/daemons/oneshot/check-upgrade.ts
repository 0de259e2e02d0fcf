/** Evaluates the updater's health gates on a host that has just been upgraded. upgrade-host.sh runs it. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Machine, Pod, Unit } from '../../../crds/index.ts'
import type { Kind, ObjectOf } from '../../../crds/kind/kind.ts'
import { collectionPath } from '../../../lib/client/client.ts'
import { CONTROL_PLANE } from '../../../lib/diagnosis/report.ts'
import { run } from '../../../lib/os/command.ts'
import { DATA_DIR } from '../../../lib/os/installation.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import * as podState from '../../../lib/workloads/pod-state.ts'
import { isActive, isInDesiredState, isServing } from '../../../lib/workloads/unit-state.ts'
import { machineHealth } from '../../../node-agent/update/health.ts'
import type { TrialSettings } from '../../../node-agent/update/journal.ts'
import { failedUnits, systemBus } from '../../../node-agent/update/system-bus.ts'
import type { Workload } from '../../../node-agent/update/workloads.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import { openApi } from '../../cli/client/api.ts'
import { assess } from '../../cli/client/diagnosis.ts'
import type { CommandContext, Session } from '../../cli/client/session.ts'
import { CONFIG_DIR } from '../flags.ts'

/** Written by the client and read by the new version, which may be a later release: only add optional fields. */
export interface CheckSettings extends TrialSettings {
  readonly machine: string | undefined
  readonly isServer: boolean
  readonly timeoutMs: number
}

type Reader = Pick<Session, 'api' | 'signal'>

/** Prints `healthy` once all checks have passed for the soak time. Rejects with a failure that outlasts its timeout. */
export async function checkUpgrade(directory: string, { signal, print }: CommandContext): Promise<void> {
  const settings = JSON.parse(await readFile(join(directory, 'check.json'), 'utf8')) as CheckSettings
  const { machine, isServer, timeoutMs, soakMs } = settings
  settings.before.failedUnits = (await readFile(join(directory, 'failed-units'), 'utf8')).split('\n')
  const api = isServer ? await openLocalServer() : openApi({ kubeconfig: join(CONFIG_DIR, 'kubeconfig') }, {})
  const reader = { api, signal }
  const stateOf = async (unit = '') => ({ activeState: (await run('systemctl', ['is-active', unit])).stdout.trim() })
  const health = machineHealth({
    driver: { observe: async ([unit = '']) => new Map([[unit, await stateOf(unit)]]) },
    failedUnits: () => failedUnits(systemBus()),
    workloads: () => listWorkloads(reader, machine),
    conditions: async () => {
      const [{ status } = {}] = await list(reader, Machine, `metadata.name=${machine}`)
      if (status?.agentVersion !== packageFile.version) throw new Error('the new agent has not reported to a server')
      return status.conditions ?? []
    },
    awaitedPods: () => undefined,
    pingServer: async (signal) => void (await text(await api.stream('/readyz', { silenceMs: 0, signal }))),
  })
  const checkLeader = async () => {
    const reason = await assess(reader, [{ kind: CONTROL_PLANE, name: 'leader' }]).then(
      ([one]) => one?.cause?.message,
      String,
    )
    return reason === undefined ? undefined : { reason, timeoutMs }
  }
  const startMs = performance.now()
  let healthySinceMs: number | undefined
  while (await sleep(systemClock, 1_000, signal)) {
    const failure = (await health.findFailure(settings, signal)) ?? (isServer ? await checkLeader() : undefined)
    if (failure && performance.now() - startMs > failure.timeoutMs) throw new Error(failure.reason)
    healthySinceMs = failure ? undefined : (healthySinceMs ?? performance.now())
    if (healthySinceMs && performance.now() - healthySinceMs >= soakMs) return print('healthy').then(api.close)
  }
}

/** The kubeconfig may name a load balancer, where another server would answer. */
async function openLocalServer(): Promise<Reader['api']> {
  const { hostname, port } = new URL(JSON.parse(await readFile(join(DATA_DIR, 'endpoints.json'), 'utf8')).api)
  const address = { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port || 443), serverName: 'flotilla' }
  return openApi({ kubeconfig: join(DATA_DIR, 'kubeconfig') }, {}, [address])
}

export async function list<K extends Kind>({ api, signal }: Reader, kind: K, filter = ''): Promise<ObjectOf<K>[]> {
  const { value } = await api.request('GET', collectionPath(kind), { query: { fieldSelector: filter }, signal })
  return (value as { items: ObjectOf<K>[] }).items
}

/** The units and pods that are meant to keep running on a machine, as its agent reports them. */
export async function listWorkloads(reader: Reader, machine: string | undefined): Promise<Workload[]> {
  if (machine === undefined) return []
  const units = (await list(reader, Unit, `spec.machineName=${machine}`)).map((unit) => ({
    name: `unit ${unit.metadata.name}`,
    isRunning: !!unit.metadata.deletionTimestamp || (isActive(unit) ? isServing(unit) : isInDesiredState(unit)),
  }))
  const pods = (await list(reader, Pod, `spec.nodeName=${machine}`))
    .filter(({ metadata, spec }) => !metadata.deletionTimestamp && (spec.restartPolicy ?? 'Always') === 'Always')
    .map((pod) => ({ name: `pod ${pod.metadata.namespace}/${pod.metadata.name}`, isRunning: podState.isReady(pod) }))
  return [...units, ...pods]
}
