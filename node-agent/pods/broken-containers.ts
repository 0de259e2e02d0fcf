/**
 * Keeps one container from failing the listing of all. If its inspection fails, hangs or names a process that has
 * exited, its state is derived from Docker's list and the process table. An overloaded Docker shows the same symptoms,
 * so the container is only uncertain at first, and broken if they last.
 */
import type { ContainerInfo } from 'dockerode'
import { LABEL } from '../../crds/keys/containers.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type EngineContainer, NOT_STARTED } from './engine-container.ts'
import { faultDelay } from './fault-delay.ts'
import { hasVanished, type ProcessTable } from './processes.ts'

type Symptom = 'error' | 'hang' | 'vanished'

interface Suspect {
  readonly symptom: Symptom
  readonly message: string
  readonly sinceMs: number
  /** When it was first seen to have stopped. */
  stoppedAt?: string | undefined
}

export interface Inspector {
  /** Undefined if Docker does not have the container. Rejects only if Docker is unreachable. */
  inspect(id: string): Promise<EngineContainer | 'suspect' | undefined>
  /** The state of a container whose inspection returned `suspect`. */
  derive(listed: ContainerInfo, processes: ProcessTable): EngineContainer
  hasSuspects(): boolean
  retainOnly(ids: ReadonlySet<string>): void
}

/** How long an inspection may delay the other pods. */
const WAIT_MS = 4_000
/** Each request for a locked container occupies a connection in Docker. */
const REQUEST_MS = 600_000
const BROKEN_AFTER_MS: Readonly<Record<Symptom, number>> = { error: 3_000, hang: 20_000, vanished: 15_000 }
/** How long Docker gets to report the exit code, on which the result of a Job depends. */
const EXIT_CODE_WAIT_MS = 300_000

type Inspect = (id: string, signal: AbortSignal) => Promise<EngineContainer | undefined>

export function createInspector(inspect: Inspect): Inspector {
  const suspects = new Map<string, Suspect>()
  const pending = new Set<string>()
  /** How long the last inspection took, for containers whose answer came too late to be used. */
  const slowMs = new Map<string, number>()
  const suspect = (id: string, symptom: Symptom, message: string): 'suspect' => {
    if (suspects.get(id)?.symptom !== symptom) suspects.set(id, { symptom, message, sinceMs: performance.now() })
    return 'suspect'
  }
  const request = async (id: string): ReturnType<Inspect> => {
    const begunMs = performance.now()
    pending.add(id)
    try {
      const container = await withDeadline(undefined, REQUEST_MS, (signal) => inspect(id, signal))
      if (suspects.get(id)?.symptom === 'hang') {
        suspects.delete(id)
        slowMs.set(id, Math.min(performance.now() - begunMs, BROKEN_AFTER_MS.hang))
      }
      return container
    } finally {
      pending.delete(id)
    }
  }
  return {
    async inspect(id) {
      const hang = 'Docker does not answer requests for it'
      if (pending.has(id)) return suspect(id, 'hang', hang)
      const waitMs = faultDelay(WAIT_MS) + (slowMs.get(id) ?? 0)
      slowMs.delete(id)
      try {
        const container = await withDeadline(undefined, waitMs, () => request(id))
        if (container && hasVanished(container)) {
          suspect(id, 'vanished', 'Docker has not noticed its exit')
          return isBroken(suspects.get(id)) ? 'suspect' : { ...container, isUncertain: true }
        }
        suspects.delete(id)
        return container
      } catch (error) {
        if (pending.has(id)) return suspect(id, 'hang', hang)
        const { code, json } = error as { code?: string; json?: { message?: string } }
        if (code === 'ECONNREFUSED' || code === 'ENOENT') throw error
        return suspect(id, 'error', `Docker cannot inspect it: ${json?.message ?? errorMessage(error)}`)
      }
    },
    derive: (listed, processes) => {
      const justAnswered: Suspect = { symptom: 'hang', message: '', sinceMs: performance.now() }
      return deriveState(listed, suspects.get(listed.Id) ?? justAnswered, processes)
    },
    hasSuspects: () => suspects.size > 0 || slowMs.size > 0,
    retainOnly: (ids) => {
      for (const known of [suspects, slowMs]) for (const id of known.keys()) if (!ids.has(id)) known.delete(id)
    },
  }
}

function isBroken(suspect: Suspect | undefined): boolean {
  return suspect !== undefined && performance.now() - suspect.sinceMs >= faultDelay(BROKEN_AFTER_MS[suspect.symptom])
}

function deriveState(listed: ContainerInfo, suspect: Suspect, processes: ProcessTable): EngineContainer {
  const { Id: id, Labels: labels, ImageID: imageId } = listed
  const image = labels[LABEL.image] ?? listed.Image
  const verdict = isBroken(suspect) ? { fault: suspect.message } : { isUncertain: true as const }
  const known: EngineContainer = { id, labels, image, imageId, ...NOT_STARTED, ...verdict }
  // A start that hangs may still take effect, so the container must not be replaced.
  if (listed.State === 'created' && suspect.symptom === 'hang') return known
  const startedAt = new Date(listed.Created * 1_000).toISOString()
  const [pid] = processes.get(id) ?? []
  if (pid !== undefined) {
    const [network] = Object.values(listed.NetworkSettings?.Networks ?? {})
    const address = labels[LABEL.address]?.split('/')[0] ?? (network?.IPAddress || undefined)
    return { ...known, state: 'running', startedAt, pid, address }
  }
  suspect.stoppedAt ??= new Date().toISOString()
  const finishedAt = suspect.stoppedAt
  if (listed.State === 'created') return { ...known, state: 'exited', error: suspect.message, finishedAt }
  const [, exitCode] = /^Exited \((\d+)\)/.exec(listed.Status) ?? []
  if (exitCode !== undefined) return { ...known, state: 'exited', startedAt, finishedAt, exitCode: Number(exitCode) }
  const mayStillReport = Date.now() - Date.parse(finishedAt) < EXIT_CODE_WAIT_MS
  return { ...known, state: 'exited', startedAt, ...(mayStillReport && { isUncertain: true }) }
}
