/** Watches the DataCopies of this machine, and reports on their data. */
import type { Logger } from 'pino'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'

export interface DataCopiesOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly log: Logger
}

export interface DataCopies extends Runnable {
  /** Started by this runnable. It never becomes ready if the server is too old to have DataCopies. */
  readonly informer: Informer<DataCopy>
}

export function createDataCopies(options: DataCopiesOptions): DataCopies {
  const { client, machineName, log } = options
  const fieldSelector = fieldEquals('spec.machineName', machineName)
  const informer = createInformer({ client, kind: DataCopy, fieldSelector, log })
  // It has no `ready`, because the agent must start without the API server.
  const { name, start } = group('data copies', [informer])
  return { name, start, informer }
}
