/** Watches the DataCopies of this machine, and runs their checks for rollbacks and late writes, and their expiry. */

import type { Logger } from 'pino'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import type { ConditionRegistry } from '../machine/conditions.ts'
import { createEarlyErasures, type EarlyErasures } from './early-erasures.ts'
import { createExpiry } from './expiry.ts'
import { createLateWriteChecks } from './late-writes.ts'
import { createRollbackChecks, type RollbackChecks } from './rollback-checks.ts'

export interface DataCopiesOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly evictionHard?: string | undefined
  readonly conditions?: ConditionRegistry
  readonly log: Logger
}

export interface DataCopies extends Runnable, EarlyErasures, Pick<RollbackChecks, 'checkRollback' | 'advance'> {
  /** Started by this runnable. It never becomes ready if the server is too old to have DataCopies. */
  readonly informer: Informer<DataCopy>
}

export function createDataCopies(options: DataCopiesOptions): DataCopies {
  const { client, machineName, conditions, log } = options
  const fieldSelector = fieldEquals('spec.machineName', machineName)
  const informer = createInformer({ client, kind: DataCopy, fieldSelector, log })
  const rollbacks = createRollbackChecks(informer, options)
  const lateWrites = createLateWriteChecks(informer, client, log)
  const expiry = createExpiry(informer, options)
  return {
    name: 'data copies',
    informer,
    ...createEarlyErasures(conditions),
    checkRollback: rollbacks.checkRollback,
    advance: rollbacks.advance,
    // It has no `ready`, because the agent must start without the API server.
    start: async (signal) => {
      await group('data copies', [rollbacks.controller, lateWrites, expiry, informer]).start(signal)
      await rollbacks.advanceBeforeStop()
    },
  }
}
