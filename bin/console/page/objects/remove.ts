import { h } from 'preact'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { objectPath, type ResourceType } from '../../../../lib/client/resources.ts'
import type { Action } from '../components/actions.tsx'
import { DryRunResult } from '../components/dry-run-result.tsx'
import { call } from '../data/api.ts'

export const DATA_LOSS =
  'Unless the reclaim policy is Retain, the data is erased after seven days, or at once if it is marked as scratch. ' +
  'Until then, "flotilla volume revert" brings it back; Undo does not.'

/** The page stays open, so that it offers to undo the deletion. */
export function remove(type: ResourceType, { metadata }: Pick<ApiObject, 'metadata'>, effect: string): Action {
  const { name, namespace, uid } = metadata
  const body = { propagationPolicy: 'Background', preconditions: { uid } }
  const path = objectPath(type, name, namespace)
  const dryRun = async (): Promise<readonly string[]> => {
    // Kubernetes ignores the query of a DELETE that has a body.
    const { warnings } = await call('DELETE', `${path}?dryRun=All`, { body: { ...body, dryRun: ['All'] } })
    return warnings
  }
  return {
    title: 'Delete',
    targetName: name,
    effect: [effect, h(DryRunResult, { tries: dryRun })],
    permission: { verb: 'delete', group: type.group, resource: type.plural, name, namespace },
    isDangerous: true,
    run: () => call('DELETE', path, { body }),
  }
}
