/** The notice that a fleet of several machines cannot lose one. It needs a simulation, whose result is cached. */
import { setTimeout as delay } from 'node:timers/promises'
import { Machine } from '../../crds/index.ts'
import type { Notice } from '../../lib/domain/diagnosis/report.ts'
import { abbreviateList } from '../../lib/util/text.ts'

interface NoticeSource {
  /** The number of units and pods. */
  countWorkloads(): number
  listReadyMachines(): readonly string[]
  /** The machines whose failure causes an outage. Never rejects. */
  findCriticalMachines(): Promise<readonly string[]>
}

/** A fleet with more units and pods gets no notice. */
const MAX_WORKLOADS = 5_000
/** After this time, `status` shows the previous notice, if the ready machines are still the same. */
const WAIT_MS = 2_000
/** A notice is reused for this long per unit and pod, which bounds the cost of polling. */
const REUSE_MS = 20

export function createRedundancyNotice(source: NoticeSource, waitMs = WAIT_MS): () => Promise<readonly Notice[]> {
  let last = { notices: [] as Notice[], ready: [] as readonly string[], expiresMs: 0 }
  let refreshing: Promise<void> | undefined
  const refresh = async (size: number): Promise<void> => {
    const ready = source.listReadyMachines()
    const critical = ready.length > 1 ? await source.findCriticalMachines() : []
    const notices = toNotices(critical.filter((name) => ready.includes(name)))
    last = { notices, ready, expiresMs: performance.now() + size * REUSE_MS }
  }
  return async () => {
    const size = source.countWorkloads()
    if (size > MAX_WORKLOADS) return []
    if (performance.now() >= last.expiresMs) {
      refreshing ??= refresh(size).finally(() => {
        refreshing = undefined
      })
      await Promise.race([refreshing, delay(waitMs, undefined, { ref: false })])
    }
    if (last.notices.length === 0) return []
    const ready = new Set(source.listReadyMachines())
    const isSameFleet = ready.size === last.ready.length && last.ready.every((name) => ready.has(name))
    return isSameFleet ? last.notices : []
  }
}

function toNotices(names: readonly string[]): Notice[] {
  const machines = `${names.length > 1 ? 'any one of ' : ''}${abbreviateList(names, 5)}`
  const message = `the fleet cannot lose ${machines} without an outage: flotilla simulate failure --each`
  return names.slice(0, 1).map((name) => ({ object: { kind: Machine.kind, group: Machine.group, name }, message }))
}
