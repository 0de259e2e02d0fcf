/** `GET rollouts/NAME/log`: what a Rollout has printed. */

import type { Identity } from '../../../crds/access/identity.ts'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, Rollout } from '../../../crds/index.ts'
import { ROLLOUT_FINALIZER } from '../../../crds/keys/workloads.ts'
import { createSealer } from '../../../lib/domain/rollouts/seal.ts'
import {
  byCreation,
  isFinished,
  type LogEntry,
  type LogPage,
  OUTDATED,
  overlap,
} from '../../../lib/domain/rollouts/state.ts'
import { findRolloutKey } from '../../admission/rollouts.ts'
import { mayRunRollouts } from '../../auth/rollouts.ts'
import { objectOf } from '../../registry/entry.ts'
import { forbidden } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { authorOf, type Call, objectRefOf } from '../call.ts'
import { sendBytes } from '../reply.ts'

export async function getRolloutLog(call: Call): Promise<void> {
  const { registry, query, reply } = call
  await registry.cacheSync.ensure()
  const rollout = objectOf(registry.get(objectRefOf(call))) as Rollout
  requireReader(call, rollout, authorOf(call))
  if (!query.has('from'))
    return sendBytes(reply, 200, formatRolloutLog(registry, rollout, query), {
      'content-type': 'text/plain; charset=utf-8',
    })
  const entries = readEntries(registry, rollout).slice(Number(query.get('from')))
  const lacksControllers = !registry.find({ kind: Lease, namespace: 'default', name: CONTROLLERS_LEASE })
  const page: LogPage = { entries, lacksControllers, waitsFor: findPredecessor(registry, rollout), ...toState(rollout) }
  sendBytes(reply, 200, JSON.stringify(page))
}

/** Undefined unless a running Rollout explains why this one has not started. */
function findPredecessor(registry: Registry, rollout: Rollout): string | undefined {
  if (rollout.status?.phase !== undefined) return undefined
  const all = createRelatedLookup(registry, rollout.metadata.namespace).list(Rollout) as readonly Rollout[]
  const others = all.filter((other) => !isFinished(other) && other.metadata.uid !== rollout.metadata.uid)
  const hasStarted = ({ status }: Rollout): boolean => status?.phase !== undefined
  if (!others.some(hasStarted)) return undefined
  const earlier = others.filter((other) => hasStarted(other) || byCreation(other, rollout) < 0)
  return earlier.find((other) => overlap(rollout, other))?.metadata.name
}

/** A command returns only once its project is unlocked, so that the next one need not wait. */
function toState({ metadata, spec, status }: Rollout): Omit<LogPage, 'entries'> {
  const mayHoldLock = spec.project !== undefined && metadata.finalizers?.includes(ROLLOUT_FINALIZER)
  if (mayHoldLock && !metadata.deletionTimestamp) return { phase: status?.phase && 'Progressing' }
  const isOutdated = status?.conditions?.some(({ reason }) => reason === OUTDATED)
  return { phase: status?.phase, message: status?.message, isOutdated }
}

/** With `part=cause`, only the explanation of the failure, without its indentation. */
export function formatRolloutLog(registry: Registry, rollout: Rollout, query: URLSearchParams): string {
  const entries = readEntries(registry, rollout)
  if (query.get('part') === 'cause') {
    const lines = entries.filter(({ to }) => to === 'cause').flatMap(({ text }) => text.split('\n'))
    return lines.map((line) => `${line.trimStart().replace(/^\| /, '')}\n`).join('')
  }
  const printed = entries.filter(({ to }) => to !== 'cause')
  return printed.map(({ to, text }) => (to === 'stdout' ? text : `${text}\n`)).join('')
}

function readEntries(registry: Registry, { metadata, status }: Rollout): LogEntry[] {
  const key = findRolloutKey(registry)
  return key && status?.sealedLog ? createSealer(key, metadata).open<LogEntry[]>('log', status.sealedLog) : []
}

/** The log shows whatever its creator may see, including other namespaces. */
function requireReader({ access }: Call, { metadata, spec }: Rollout, reader: Identity | undefined): void {
  const creator = spec.creator?.user
  if (reader && (reader.user === creator || mayRunRollouts(access.authorizer, reader))) return
  throw forbidden(`only ${creator} or a fleet administrator may read the log of this Rollout`, Rollout, metadata.name)
}
