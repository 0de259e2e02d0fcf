/** Runs the plan of the data-copies controller in a simulation. */
import { plan } from '../../../../controllers/data-copies/plan.ts'
import type { Step } from '../../../../controllers/data-copies/steps.ts'
import { type BackupSource, sourceFor, sourceKey } from '../../../../crds/backup/volume-backup.ts'
import {
  DataCopy,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  StatefulSet,
  Unit,
  VolumeTransfer,
} from '../../../../crds/index.ts'
import type { Kind, ObjectOf } from '../../../../crds/kind/kind.ts'
import { affects } from '../../../../crds/machine/volume-transfer.ts'
import { copiesOf } from '../../../../lib/domain/data-copies/copies.ts'

interface Simulation {
  readonly nowMs: number
  get<K extends Kind>(kind: K, name: string): ObjectOf<K> | undefined
  list<K extends Kind>(kind: K): ObjectOf<K>[]
  put(kind: Kind, name: string, patch: object): unknown
  delete(kind: Kind, name: string): void
}

/** A simulation keeps all objects in one namespace. */
const namespace = 'shop'

export function listCopyActions(fleet: Simulation) {
  const owners = [
    ...fleet.list(DataCopy).map(({ spec }) => spec.owner),
    ...fleet.list(PersistentVolumeClaim).map(({ metadata }) => sourceFor(metadata)),
    ...fleet.list(Unit).map(({ metadata: { name } }) => sourceFor({ name })),
  ]
  const distinct = new Map(owners.map((owner) => [sourceKey(owner), owner]))
  const steps = [...distinct.values()].flatMap((owner) => planOwner(fleet, owner) ?? [])
  return steps.map((step) => () => apply(fleet, step))
}

function planOwner(fleet: Simulation, owner: BackupSource) {
  return plan({
    owner,
    namespace,
    copies: copiesOf(fleet.list(DataCopy), owner),
    transfers: fleet.list(VolumeTransfer).filter((transfer) => affects({ ...owner, namespace }, transfer)),
    machines: fleet.list(Machine),
    unit: fleet.get(Unit, owner.name),
    claim: fleet.get(PersistentVolumeClaim, owner.name),
    volumes: fleet.list(PersistentVolume).filter(({ spec }) => spec.claimRef?.name === owner.name),
    listSets: () => fleet.list(StatefulSet),
    pods: [],
    now: new Date(fleet.nowMs),
  })
}

function apply(fleet: Simulation, step: Step) {
  if (step.do === 'create') fleet.put(DataCopy, step.name, { spec: step.spec })
  else if (step.do === 'forget') fleet.delete(DataCopy, step.copy.metadata.name)
  else fleet.put(step.kind, step.object.metadata.name, step.patch)
}
