/** The copies of a claim's data or a Unit's state, with the actions for the kept ones. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { VolumeTransfer } from '../../../../crds/machine/volume-transfer.ts'
import { collectionPath, DATA_COPIES, objectPath, TRANSFERS, UNITS } from '../../../../lib/client/resources.ts'
import { listSwitchedWith } from '../../../../lib/domain/data-copies/contemporaries.ts'
import { type Copy, copiesOf, isRolledBack } from '../../../../lib/domain/data-copies/copies.ts'
import { mayDelete } from '../../../../lib/domain/data-copies/deletion.ts'
import { buildRevertSpec, findRevertObstacle } from '../../../../lib/domain/data-copies/revert.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { PatchPreview } from '../components/patch-preview.tsx'
import { call, patch } from '../data/api.ts'
import { useObjects } from '../data/objects.ts'
import { isPermitted } from '../data/permissions.ts'
import { toSource } from './volume-backups.tsx'

export function CopiesPanel({ object: { metadata } }: { readonly object: ApiObject }) {
  const owner = toSource(metadata)
  const { items = [] } = useObjects<Copy>(collectionPath(DATA_COPIES, owner.namespace))
  const { items: transfers = [] } = useObjects<VolumeTransfer>(collectionPath(TRANSFERS, owner.namespace))
  const copies = copiesOf(items, owner)
  if (copies.length === 0) return null
  // The server also requires the permission to edit a Unit whose state is changed.
  const mayChange =
    owner.kind !== 'Unit' ||
    isPermitted({ verb: 'update', group: UNITS.group, resource: UNITS.plural, name: owner.name })
  const rows = copies.map((copy) => [
    copy.metadata.name,
    copy.spec.machineName,
    copy.status?.role,
    copy.status?.state,
    describeCopy(copy),
    <div key={copy.metadata.name} class="bar">
      <Actions actions={mayChange ? [...revertActions(copy, transfers), ...discardActions(copy, copies)] : []} />
    </div>,
  ])
  return (
    <Panel title="Copies">
      <Grid columns={['Name', 'Machine', 'Role', 'State', 'Details', 'Actions']} rows={rows} empty="No copies." />
    </Panel>
  )
}

function describeCopy(copy: Copy): string {
  const details = [
    copy.status?.message,
    isRolledBack(copy) && 'its disk was rolled back',
    copy.spec.discard && 'its deletion was requested',
  ]
  return details.filter(Boolean).join('; ')
}

function revertActions(copy: Copy, transfers: readonly VolumeTransfer[]): Action[] {
  if (findRevertObstacle(copy)) return []
  const { kind, namespace, name } = copy.spec.owner
  const spec = { [kind === 'Unit' ? 'unitName' : 'claimName']: name, ...buildRevertSpec(copy) }
  const body = { apiVersion: copy.apiVersion, kind: TRANSFERS.kind, metadata: { generateName: 'revert-' }, spec }
  const others = listSwitchedWith(copy, transfers) ?? []
  const named = others.length > 0 ? `, which rewinds ${others.join(', ')} too` : ''
  const action: Action = {
    title: 'Revert',
    targetName: name,
    isDangerous: true,
    effect: `The application restarts on ${copy.spec.machineName} with the copy ${copy.metadata.name}, and with the copies that were replaced together with it${named}. The current data is kept until you discard it.`,
    permission: { verb: 'create', group: TRANSFERS.group, resource: TRANSFERS.plural, namespace },
    run: () => call('POST', collectionPath(TRANSFERS, namespace), { body }),
  }
  return [action]
}

/** Forces the deletion only if the dialog has stated the risk, so that the server still refuses one that arises later. */
function discardActions(copy: Copy, copies: readonly Copy[]): Action[] {
  const verdict = mayDelete(copy, copies, 'IfSafe')
  if (copy.spec.discard || (!verdict.isAllowed && !verdict.canForce)) return []
  const { name, namespace } = copy.metadata
  const risk = verdict.isAllowed ? '' : ` You may lose data: ${verdict.refusal}.`
  const path = objectPath(DATA_COPIES, name, namespace)
  const change = { spec: { discard: verdict.isAllowed ? 'IfSafe' : 'Force' } }
  const action: Action = {
    title: 'Discard',
    targetName: name,
    isDangerous: true,
    effect: (
      <>
        <p>{`The copy on ${copy.spec.machineName} is deleted permanently.${risk}`}</p>
        <PatchPreview path={path} change={change} />
      </>
    ),
    permission: { verb: 'patch', group: DATA_COPIES.group, resource: DATA_COPIES.plural, namespace, name },
    run: () => patch(path, change),
  }
  return [action]
}
