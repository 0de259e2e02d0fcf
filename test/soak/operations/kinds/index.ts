/** The implementation of each kind of operation. */
import type { SubjectName } from '../applications.ts'
import type { Operator } from '../operator.ts'
import type { KINDS, Operation, OperationKind } from '../schedule.ts'
import { runComposeCommands } from './compose.ts'
import { backUp, changePolicy, move, restore } from './data.ts'
import { deleteNamespace } from './deleted-namespace.ts'
import {
  causeOutage,
  deploy,
  deployAndUndo,
  deployBrokenAndUndo,
  deployBrokenAtomically,
  restart,
} from './deployments.ts'
import { killBrokenDeployment, killGoodDeployment } from './killed-deployment.ts'
import { leak } from './leak.ts'
import { addMachine, drain, drainWithVolumes, lose, rebalance, reboot, replace } from './machines.ts'
import { rotateBackupKey, rotateCa, rotateSecrets, upgrade } from './maintenance.ts'
import { restoreServer } from './restored-server.ts'

type SubjectOf<Kind extends OperationKind> = (typeof KINDS)[Kind] extends { subjects: readonly (infer Subject)[] }
  ? Subject
  : never
type Implementation<Subject> = (operator: Operator, subject: Subject) => Promise<void>

const IMPLEMENTATIONS: { readonly [Kind in OperationKind]: Implementation<SubjectOf<Kind>> } = {
  deploy,
  'broken-atomic': deployBrokenAtomically,
  'broken-wait': deployBrokenAndUndo,
  'killed-deploy': killGoodDeployment,
  'killed-broken': killBrokenDeployment,
  undo: deployAndUndo,
  restart,
  compose: runComposeCommands,
  outage: causeOutage,
  'leak-pod': (operator, store) => leak(operator, store, 'pod'),
  'leak-unit': (operator, store) => leak(operator, store, 'unit'),
  'delete-namespace': deleteNamespace,
  backup: backUp,
  restore,
  move,
  policy: changePolicy,
  drain,
  'drain-volumes': drainWithVolumes,
  reboot,
  rebalance,
  'add-machine': addMachine,
  'replace-machine': (operator, store) => replace(operator, store, 'machine'),
  'replace-server': (operator, store) => replace(operator, store, 'server'),
  'lose-machine': (operator, store) => lose(operator, store, 'machine'),
  'lose-server': (operator, store) => lose(operator, store, 'server'),
  'restore-server': restoreServer,
  'rotate-secrets': rotateSecrets,
  'rotate-backup-key': rotateBackupKey,
  'rotate-ca': rotateCa,
  upgrade,
}

export function performOperation(operator: Operator, { kind, subject }: Operation): Promise<void> {
  const implementation = IMPLEMENTATIONS[kind] as Implementation<SubjectName>
  return operator.perform(() => implementation(operator, subject))
}
