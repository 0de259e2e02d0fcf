/** Records this machine's week of usage, which the servers copy. See docs/design/diagnosis.md. */
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { controllerOf } from '../../crds/kind/owners.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import type { UsageExport } from '../../lib/domain/agent-api/stats-usage.ts'
import type { Copy } from '../../lib/domain/data-copies/copies.ts'
import { INGRESS_READY } from '../../lib/domain/ingress/class.ts'
import type { UsagePoint, UsageSubject } from '../../lib/domain/usage/points.ts'
import { UsageStore } from '../../lib/domain/usage/store.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { ConditionRegistry } from '../machine/conditions.ts'
import type { SubsystemState } from '../machine/subsystem-state.ts'
import { createNamespaceUids, type NamespaceUids } from '../namespace-uids.ts'
import type { PodIdentities } from '../pods/identities.ts'
import { unitNameOf } from '../units/bound-units.ts'
import { createWarnOnce, type WarnOnce } from '../warn-once.ts'
import { createDataSizes, type DataSizes } from './data-sizes.ts'
import { LoadHistory, type StepPoints } from './history.ts'
import { restoreHistory, saveLastMinute } from './history-files.ts'
import { MinuteTotals, type ResolveSubjects } from './minutes.ts'
import { RequestCounts } from './request-counts.ts'

interface RecorderOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly identities: Pick<PodIdentities, 'get'>
  readonly subsystems: Pick<SubsystemState, 'listUnits'>
  readonly conditions: Pick<ConditionRegistry, 'find'>
  readonly listCopies: () => readonly Copy[]
  readonly log: Logger
}

/** A power cut loses the requests of at most this period. Without requests, there is one write per minute. */
const FLUSH_MS = 5_000
/** After a minute's last sample, and before the servers collect it. */
const FLUSH_OFFSET_MS = 1_000
const LOOKUP_TIMEOUT_MS = 3_000
/** A disk that hangs must not keep the agent from stopping. */
const STOP_TIMEOUT_MS = 3_000

export class UsageRecorder implements Runnable {
  readonly name = 'usage history'
  readonly recent = new LoadHistory()
  readonly requests: RequestCounts
  readonly sizes: DataSizes
  readonly #options: RecorderOptions
  readonly #directory: string
  readonly #store: UsageStore
  readonly #minutes = new MinuteTotals()
  readonly #ingressNamespaces: NamespaceUids
  readonly #claimNamespaces: NamespaceUids
  readonly #warn: WarnOnce

  constructor(options: RecorderOptions) {
    const { client, dataDir, listCopies, log } = options
    this.#options = options
    this.#directory = join(dataDir, 'agent', 'usage')
    this.#store = new UsageStore(this.#directory, log)
    this.#ingressNamespaces = createNamespaceUids(client, Ingress)
    this.#claimNamespaces = createNamespaceUids(client, DataCopy)
    this.#warn = createWarnOnce(log)
    this.requests = new RequestCounts(this.#directory)
    this.sizes = createDataSizes(listCopies, log)
  }

  add(points: StepPoints): void {
    this.#minutes.add(points, createResolver(this.#options))
  }

  export(hour: number): Promise<UsageExport> {
    return this.#store.export(this.#options.machineName, hour)
  }

  async start(signal: AbortSignal): Promise<void> {
    const running = Promise.all([this.#run(signal), this.sizes.start(signal)]).catch(this.#onError)
    await aborted(signal)
    await withDeadline(undefined, STOP_TIMEOUT_MS, () => running).catch(this.#onError)
  }

  /** A failure costs only history. */
  readonly #onError = (error: unknown): void => this.#warn('failed to record usage; its history may have a gap', error)

  async #run(signal: AbortSignal): Promise<void> {
    await restoreHistory(this.recent, this.#directory, Date.now())
    while (await sleep(systemClock, FLUSH_MS - ((Date.now() - FLUSH_OFFSET_MS) % FLUSH_MS), signal)) {
      await withDeadline(signal, LOOKUP_TIMEOUT_MS, (stop) => this.#lookUpNamespaces(stop)).catch((err: unknown) =>
        this.#options.log.debug({ err }, 'failed to look up a namespace, will retry'),
      )
      await this.#flush().catch(this.#onError)
    }
    this.#minutes.finishMinute()
    await this.#flush()
  }

  async #lookUpNamespaces(signal: AbortSignal): Promise<void> {
    await this.#ingressNamespaces.update(this.requests.listIngresses(), signal)
    const claims = this.sizes.list().flatMap(({ copy }) => (copy.spec.owner.kind === 'Unit' ? [] : copy))
    await this.#claimNamespaces.update(claims, signal)
  }

  async #flush(): Promise<void> {
    const { machineName, conditions } = this.#options
    const finished = this.#minutes.takeFinished()
    if (finished.length > 0) await saveLastMinute(this.recent, this.#directory).catch(this.#onError)
    for (const { timeMs, points } of finished) {
      await this.#store.record(machineName, timeMs, [...points, ...this.#listSizes()])
      if (conditions.find(INGRESS_READY)?.status === 'True') this.requests.markServed(timeMs)
    }
    const counted = this.requests.take((ingress) => this.#subjectOfIngress(ingress))
    for (const { timeMs, points } of counted) await this.#store.record(machineName, timeMs, points)
    await this.requests.saveCheckpoint().catch(this.#onError)
    if (finished.length > 0 || counted.length > 0) await this.#store.save()
  }

  #subjectOfIngress(ingress: ApiObject): UsageSubject | undefined {
    const namespaceUid = this.#ingressNamespaces.get(ingress)
    return namespaceUid === undefined ? undefined : { kind: Ingress.kind, name: ingress.metadata.name, namespaceUid }
  }

  #listSizes(): UsagePoint[] {
    return this.sizes.list().flatMap(({ copy, bytes }) => {
      const { kind, name } = copy.spec.owner
      const namespaceUid = this.#claimNamespaces.get(copy)
      return kind === 'Unit' || namespaceUid ? { subject: { kind, name, namespaceUid }, diskUsed: bytes } : []
    })
  }
}

/** A pod is filed under its top-level owner, and an instance of a Unit under both itself and its parent. */
function createResolver({ machineName, identities, subsystems }: RecorderOptions): ResolveSubjects {
  const units = new Map(subsystems.listUnits?.().map((unit) => [unitNameOf(unit), unit.metadata]))
  return (source) => {
    if (source === '') return [{ kind: 'Machine', name: machineName }]
    const [type, id = ''] = source.split('/')
    if (type === 'pod') {
      const { owners = [], namespaceUid } = identities.get(id) ?? {}
      return owners.slice(-1).map((owner) => ({ ...owner, namespaceUid }))
    }
    // Until the API server has sent the Units, only systemd's name is known. It is usually the same.
    const metadata = units.get(id) ?? { name: id }
    const parent = controllerOf(metadata)
    const names = parent?.kind === 'Unit' ? [metadata.name, parent.name] : [metadata.name]
    return names.map((name) => ({ kind: 'Unit', name }))
  }
}
