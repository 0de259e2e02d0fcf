/** The workloads without data. */
import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { Deployment, Pod, PodDisruptionBudget, Unit } from '../../../crds/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { objectPath } from '../../../lib/client/client.ts'
import { applyObject } from './apply.ts'
import { buildPodTemplate, buildUnitContent, NAMESPACE } from './manifests.ts'
import type { Operator } from './operator.ts'
import { Workload } from './workload.ts'

/** Allows one unavailable replica. */
async function applyBudget({ operator, name, replicas }: Workload, namespace: string): Promise<void> {
  const spec = { minAvailable: replicas - 1, selector: { matchLabels: { app: name } } }
  await applyObject(operator.admin, PodDisruptionBudget, { metadata: { name, namespace }, spec })
  operator.fleet.budgets.minAvailable.set(name, spec.minAvailable)
}

export class WebDeployment extends Workload {
  constructor(operator: Operator) {
    super(operator, 'web', 3)
  }

  async apply(): Promise<void> {
    const { operator, name, replicas, version } = this
    const spec = { replicas, selector: { matchLabels: { app: name } }, template: buildPodTemplate(name, version) }
    await applyBudget(this, NAMESPACE)
    await applyObject(operator.tenant, Deployment, { metadata: { name, namespace: NAMESPACE }, spec })
  }

  delete(): Promise<void> {
    this.operator.fleet.budgets.suspend()
    return this.operator.tenant.delete(Deployment, this.name, { namespace: NAMESPACE })
  }

  /** Requests the eviction of all pods at once, as `kubectl drain` does. */
  async evictAll(): Promise<void> {
    const evict = (name: string): Promise<void> => {
      const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace: NAMESPACE } }
      return this.operator.admin.post(Pod, name, { namespace: NAMESPACE, subresource: 'eviction', body })
    }
    await Promise.all(this.tasks.map(({ spec }) => evict(spec.name).catch(ignoreApiError(404, 409, 429))))
  }
}

export class UnitSet extends Workload {
  readonly unitName = 'api@.service'

  constructor(operator: Operator) {
    super(operator, 'api', 3)
  }

  async apply(): Promise<void> {
    const { operator, name, unitName, replicas, version } = this
    const spec = { replicas, minReadySeconds: 2, content: buildUnitContent(name, version) }
    await applyBudget(this, UNITS_NAMESPACE)
    await applyObject(operator.admin, Unit, { metadata: { name: unitName, labels: { app: name } }, spec })
  }

  delete(): Promise<void> {
    this.operator.fleet.budgets.suspend()
    return this.operator.admin.delete(Unit, this.unitName)
  }
}

export class GlobalUnit extends Workload {
  readonly unitName = 'log.service'

  constructor(operator: Operator) {
    super(operator, 'log', operator.fleet.hosts.filter(({ agent }) => agent.process).length)
  }

  apply(): Promise<void> {
    const content = `${buildUnitContent(this.name, this.version)}[X-Fleet]\nGlobal=true\n`
    return applyObject(this.operator.admin, Unit, { metadata: { name: this.unitName }, spec: { content } })
  }

  delete(): Promise<void> {
    return this.operator.admin.delete(Unit, this.unitName)
  }
}

export class ExclusiveUnit extends Workload {
  readonly unitName = 'leader.service'

  constructor(operator: Operator) {
    super(operator, 'leader', 1)
    operator.fleet.exclusivity.workloads.add(this.name)
  }

  apply(): Promise<void> {
    const spec = { content: buildUnitContent(this.name, this.version), failover: 'exclusive' } as const
    return applyObject(this.operator.admin, Unit, { metadata: { name: this.unitName }, spec })
  }

  delete(): Promise<void> {
    return this.operator.admin.delete(Unit, this.unitName)
  }
}

export async function requestRestart({ operator, unitName }: UnitSet | GlobalUnit): Promise<void> {
  const path = objectPath(Unit, unitName, { subresource: 'action' })
  await operator.admin.request('POST', path, { query: { do: 'restart' } })
}
