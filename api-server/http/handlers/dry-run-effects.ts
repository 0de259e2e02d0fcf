/** Reports the predicted effects of a dry run as warnings. */
import type { Logger } from 'pino'
import type { ApiObject, Change } from '../../../crds/kind/kind.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Predictor, StoreView } from '../../dry-run/predictor.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'

const DEADLINE_MS = 5_000

/** Never rejects: a failed prediction must not fail the dry run. */
export type PredictEffects = (change: Change) => Promise<readonly string[]>

export const createStoreView = (registry: Registry): StoreView => ({
  list: (kind) => registry.feed.cache(kind).entries.from(''),
  find: (kind, namespace, name) => registry.find({ kind, namespace, name }),
  // `list` and `find` return only entries.
  read: (stored): ApiObject => objectOf(stored as Entry),
})

export function createEffectPredictor(registry: Registry, predict: Predictor, log: Logger): PredictEffects {
  return (change) =>
    withDeadline(undefined, scaledTimeout(DEADLINE_MS), () =>
      predict(resolveViewChange(registry, change), createStoreView(registry)),
    ).catch((error: unknown) => {
      log.warn({ err: error, kind: change.kind.kind }, 'failed to predict the effects of a dry run')
      return []
    })
}

/** Converts a change to a view into the change to its source, such as Node to Machine. */
function resolveViewChange(registry: Registry, change: Change): Change {
  const { kind, before, after } = change
  if (kind.view === undefined || before === undefined) return change
  const { name, namespace } = before.metadata
  const source = objectOf(registry.get({ kind: kind.view.of, namespace, name }))
  return { kind: kind.view.of, before: source, after: after && kind.view.applyToSource(source, after) }
}
