/** Adds an Upgrade and its hosts to the in-memory fleet of the OS updates. */
import { applyHostChange, hasWork, runHostStep } from '../../../../../controllers/update/upgrade/host-step.ts'
import { BACKUP, planUpgrade } from '../../../../../controllers/update/upgrade/plan.ts'
import type { Machine } from '../../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../../crds/update-policy/update-policy.ts'
import type { Upgrade, UpgradeSpec, UpgradeStatus } from '../../../../../crds/upgrade/upgrade.ts'
import { FakeHosts, UPGRADE_SPEC } from '../../../../support/fakes/upgrade-hosts.ts'
import { Fleet, machineOf } from '../fleet.ts'

const ROUNDS_TO_SETTLE = 8
const TAKEN_BACKUP = { server: 's1', file: '/store.backup', keyFile: '/backup.key' }

/** The label `rack` is the first letter of the name. */
function debianMachine(name: string): Machine {
  const machine = machineOf(name, { rack: name.charAt(0) })
  return { ...machine, status: { ...machine.status, unitDriver: 'system' } }
}

export class UpgradeFleet extends Fleet {
  readonly hosts = new FakeHosts()
  upgrade: Upgrade = {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Upgrade',
    metadata: { name: 'flotilla', uid: 'uid', generation: 1, resourceVersion: '0' },
    spec: UPGRADE_SPEC,
  }
  leaderHostname = 's1'
  /** The number of writes so far, and the one that is lost because the controller crashes. */
  writes = 0
  crashAt: number | undefined

  constructor(names: string, policies: readonly UpdatePolicy[] = []) {
    super(policies, names.split(' ').map(debianMachine))
  }

  get status(): UpgradeStatus {
    if (this.upgrade.status === undefined) throw new Error('the upgrade has no status')
    return this.upgrade.status
  }

  request(change: Partial<UpgradeSpec> = {}): void {
    const { metadata } = this.upgrade
    const generation = (metadata.generation ?? 0) + 1
    this.upgrade = { ...this.upgrade, metadata: { ...metadata, generation }, spec: { ...UPGRADE_SPEC, ...change } }
  }

  setPower(name: string, power: 'on' | 'off'): void {
    const machine = debianMachine(name)
    this.machines.set(name, power === 'on' ? machine : { ...machine, status: { ...machine.status, conditions: [] } })
    this.hosts.get(name).isOff = power === 'off'
  }

  setPolicyStatus(change: UpdatePolicy['status']): void {
    for (const [name, policy] of this.policies)
      this.policies.set(name, { ...policy, status: { ...policy.status, ...change } })
  }

  planOnce(): void {
    const { upgrade, servers, leaderHostname, now } = this
    const { downMember } = this.hosts
    const status = planUpgrade({ ...this.look(), upgrade, servers, leaderHostname, now, downMember })
    this.#write(status.waitingFor === BACKUP ? { ...status, phase: 'RollingOut', backup: TAKEN_BACKUP } : status)
  }

  async stepHosts(): Promise<void> {
    const { signal } = new AbortController()
    for (const [index, host] of (this.upgrade.status?.hosts ?? []).entries()) {
      const task = { upgrade: this.upgrade, host, machine: this.machines.get(host.name), now: this.now, signal }
      const change = hasWork(task) ? await runHostStep(this.hosts.calls, task) : undefined
      if (change)
        this.#write({ ...this.status, hosts: this.status.hosts.with(index, applyHostChange(host, change, this.now)) })
    }
  }

  /** Lets time pass, and reconciles until only the hosts can make progress. */
  async reconcile(afterMinutes = 0): Promise<void> {
    this.now = new Date(this.now.getTime() + afterMinutes * 60_000)
    for (let round = 0; round < ROUNDS_TO_SETTLE; round++) {
      this.planOnce()
      this.setPolicyStatus({ upgradeLockID: this.upgrade.status?.lockID })
      await this.stepHosts()
    }
  }

  /** Finishes each installation, and returns the groups of hosts that were installing together. */
  async rollOut(result?: Parameters<FakeHosts['finish']>[0]): Promise<string[]> {
    const batches: string[] = []
    await this.reconcile()
    while (this.hosts.installing.length > 0) {
      batches.push(this.hosts.installing.join(' '))
      this.hosts.finish(result)
      await this.reconcile()
    }
    return batches
  }

  #write(status: UpgradeStatus): void {
    if (JSON.stringify(status) === JSON.stringify(this.upgrade.status)) return
    this.writes++
    if (this.writes === this.crashAt) {
      this.leaderHostname = 's2'
      return
    }
    this.upgrade = {
      ...this.upgrade,
      metadata: { ...this.upgrade.metadata, resourceVersion: `${this.writes}` },
      status,
    }
  }
}
