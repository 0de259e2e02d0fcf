import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { ApiReader, ApiWriter } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import type { ControllerDeps } from '../../lib/controller/controller.ts'

export interface UpdateOptions extends ControllerDeps {
  readonly client: Pick<ApiReader, 'get' | 'list' | 'watch'> & Pick<ApiWriter, 'patch' | 'post' | 'update'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  /** Without it, rollouts do not wait for drained pods. */
  readonly pods?: Pick<Informer<Pod>, 'get' | 'inGroup' | 'subscribe'>
}
