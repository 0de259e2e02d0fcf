import type { Logger } from 'pino'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { Clock } from '../../lib/time/clock.ts'

export interface UpdateOptions {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'patch' | 'update'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  /** Without it, rollouts do not wait for drained pods. */
  readonly pods?: Pick<Informer<Pod>, 'get' | 'inGroup' | 'subscribe'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Clock
}
