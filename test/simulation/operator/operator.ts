/** The users of a fleet, their workloads, and their operations on machines. */
import { Machine } from '../../../crds/index.ts'
import type { DrainRequest, DrainStatus } from '../../../crds/machine/drain-fields.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { activeRequest, requestStatus } from '../../../lib/domain/machines/drain-request.ts'
import { keyHash } from '../../../lib/pki/certificates.ts'
import type { Fleet } from '../fleet/fleet.ts'
import type { Task } from '../fleet/model.ts'
import { randomUUID } from '../substitutes/crypto.ts'
import { connectUser, specPatch } from './user.ts'
import { poll } from './waits.ts'

/** An application, and the state that its user has last requested. */
export interface Application {
  readonly name: string
  readonly replicas: number
  readonly version: number
  readonly tasks: readonly Task[]
  apply(): Promise<void>
  delete(): Promise<void>
  rollOut(): Promise<void>
}

export class Operator {
  readonly fleet: Fleet
  readonly admin = connectUser('admin')
  /** Has the role `edit` in the namespace of the pods. */
  readonly tenant = connectUser('tenant')
  readonly workloads: Application[] = []
  /** The names of the machines that the current step has removed. */
  readonly removedMachines = new Set<string>()

  constructor(fleet: Fleet) {
    this.fleet = fleet
  }

  /** Registers the machine and its key unless the server has them, and boots it with whatever is on its disk. */
  async join(name: string): Promise<void> {
    await this.admin.create(Machine, { metadata: { name } }).catch(ignoreApiError(409))
    const keyHashes = [keyHash(this.fleet.server.readCertificate(name).publicKey)]
    await this.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status: { keyHashes } } })
    this.fleet.host(name).powerOn()
  }

  async cordon(machine: string): Promise<void> {
    await this.admin.patch(Machine, machine, specPatch({ unschedulable: true }))
  }

  async uncordon(machine: string): Promise<void> {
    await this.admin.patch(Machine, machine, specPatch({ unschedulable: false, taints: null }))
  }

  /** Does not wait for the workloads to leave. */
  async drain(machine: string): Promise<void> {
    const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
    await this.admin.patch(Machine, machine, specPatch({ unschedulable: true, taints }))
  }

  /** Resolves with the final phase, or with undefined after the timeout. */
  async requestDrain(
    name: string,
    request: Omit<DrainRequest, 'id'>,
    timeoutMs?: number,
  ): Promise<DrainStatus['phase'] | 'Removed' | undefined> {
    await this.admin.patch(Machine, name, specPatch({ unschedulable: true, drain: { ...request, id: randomUUID() } }))
    return await poll(async () => {
      const machine = await this.admin.get(Machine, name).catch(ignoreApiError(404))
      if (machine === undefined) return 'Removed'
      return activeRequest(machine) ? undefined : requestStatus(machine)?.phase
    }, timeoutMs)
  }
}
