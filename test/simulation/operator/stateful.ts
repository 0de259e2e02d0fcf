/** The workloads with data: a StatefulSet with a claim, and a Unit with a state directory. */
import { type BackupSource, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { PersistentVolumeClaim, StatefulSet, Unit } from '../../../crds/index.ts'
import { applyObject } from './apply.ts'
import { buildPodTemplate, buildUnitContent, NAMESPACE } from './manifests.ts'
import type { Operator } from './operator.ts'
import type { User } from './user.ts'
import { Workload } from './workload.ts'

export type Stateful = ClaimWorkload | UnitWorkload

export class ClaimWorkload extends Workload {
  readonly owner: BackupSource
  readonly user: User

  constructor(operator: Operator, name = 'db') {
    super(operator, name, 1)
    this.owner = { kind: 'PersistentVolumeClaim', namespace: NAMESPACE, name }
    this.user = operator.tenant
  }

  async apply(): Promise<void> {
    const { user, name, replicas, version } = this
    const metadata = { name, namespace: NAMESPACE }
    const resources = { requests: { storage: '10Mi' } }
    await applyObject(user, PersistentVolumeClaim, { metadata, spec: { accessModes: ['ReadWriteOnce'], resources } })
    const template = buildPodTemplate(name, version, name)
    const spec = { replicas, serviceName: name, selector: { matchLabels: { app: name } }, template }
    await applyObject(user, StatefulSet, { metadata, spec })
  }

  delete(): Promise<void> {
    return this.user.delete(StatefulSet, this.name, { namespace: NAMESPACE })
  }

  /** Deletes the claim while it is in use, and starts over with a new one. */
  async recreateClaim(): Promise<void> {
    await this.deleteClaim()
    await this.delete()
    this.operator.fleet.data.historyOf(this.name).allowedRewinds += 1
    await this.apply()
  }

  deleteClaim(): Promise<void> {
    return this.user.delete(PersistentVolumeClaim, this.name, { namespace: NAMESPACE })
  }
}

export class UnitWorkload extends Workload {
  readonly owner: BackupSource
  readonly user: User
  settings: Partial<Unit['spec']> = { failover: 'none' }
  stateDirectory: string

  constructor(operator: Operator, name = 'ledger') {
    super(operator, name, 1)
    this.owner = { kind: 'Unit', namespace: UNIT_BACKUP_NAMESPACE, name: `${name}.service` }
    this.user = operator.admin
    this.stateDirectory = name
  }

  apply(): Promise<void> {
    const content = buildUnitContent(this.name, this.version, this.stateDirectory)
    const desiredState = this.replicas > 0 ? 'launched' : 'inactive'
    const metadata = { name: this.owner.name }
    return applyObject(this.user, Unit, { metadata, spec: { ...this.settings, content, desiredState } })
  }

  delete(): Promise<void> {
    return this.user.delete(Unit, this.owner.name)
  }
}

export const STATEFUL_KINDS = { claim: ClaimWorkload, unit: UnitWorkload } as const
