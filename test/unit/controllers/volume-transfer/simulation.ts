/** Runs the transfer controller's plans against objects in memory, with stand-ins for the agents and the binder. */

import pino from 'pino'
import { mergePatch } from '../../../../api-server/registry/patch/merge.ts'
import { createBudgetLookups, type LookupSources } from '../../../../controllers/drain/budget-lookups.ts'
import { directoryFor } from '../../../../controllers/persistent-volumes/plan.ts'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { claimNames } from '../../../../controllers/scheduler/volume-claims.ts'
import { apply, type Context } from '../../../../controllers/volume-transfer/apply.ts'
import { endOrphanedHold } from '../../../../controllers/volume-transfer/clean-up.ts'
import { boundVolume, type Observed } from '../../../../controllers/volume-transfer/observed.ts'
import { plan } from '../../../../controllers/volume-transfer/plan.ts'
import {
  DataCopy,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  StatefulSet,
  Unit,
  VolumeBackup,
  VolumeTransfer,
} from '../../../../crds/index.ts'
import type { ApiObject, Kind, ObjectOf } from '../../../../crds/kind/kind.ts'
import { directoryMachine, heldBy, isToBeRemoved } from '../../../../crds/machine/volume-directories.ts'
import { isAwaitingMachine, TRANSFER_VERSION, type TransferStatus } from '../../../../crds/machine/volume-transfer.ts'
import { createObjectCache } from '../../../../lib/client/informer.ts'
import { listCopyActions } from '../data-copies/actions.ts'

export type Action = () => unknown

export const DAY_MS = 86_400_000
const MAX_STEPS = 500
const log = pino({ level: 'silent' })

export function buildPodSpec(claims: readonly string[], spec: object = {}): object {
  const volumes = claims.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }))
  return { containers: [], volumes, ...spec }
}

/** Starts with the ready machines m1, m2 and m3. An object's UID is its name. */
export class Simulation {
  nowMs = Date.parse('2026-01-01T00:00:00Z')
  /** Overrides what the agents report. */
  progress: object = {}
  /** Whether the agents have yet to see the volumes of deleted claims. */
  isRemovalDelayed = false
  readonly stoppedPods: string[] = []
  readonly #objects = new Map<string, ApiObject>()

  constructor() {
    for (const name of ['m1', 'm2', 'm3']) this.setReady(name, true)
  }

  get<K extends Kind>(kind: K, name: string | undefined): ObjectOf<K> | undefined {
    return this.#objects.get(`${kind.kind}/${name}`) as ObjectOf<K> | undefined
  }

  list<K extends Kind>(kind: K): ObjectOf<K>[] {
    const found = []
    for (const object of this.#objects.values()) if (object.kind === kind.kind) found.push(object)
    return found as unknown as ObjectOf<K>[]
  }

  /** Creates or patches an object. */
  put(kind: Kind, name: string, patch: object): ApiObject {
    const key = `${kind.kind}/${name}`
    const metadata = { name, uid: name, namespace: 'shop', creationTimestamp: new Date(this.nowMs).toISOString() }
    const current = this.#objects.get(key) ?? { kind: kind.kind, metadata }
    const object = mergePatch(current, JSON.parse(JSON.stringify(patch))) as ApiObject
    if (object.metadata.deletionTimestamp && !object.metadata.finalizers?.length) this.#objects.delete(key)
    else this.#objects.set(key, object)
    return object
  }

  /** Returns a function that puts the present objects back, as a restore of the server does. */
  snapshot(): () => void {
    const saved = [...this.#objects]
    return () => {
      this.#objects.clear()
      for (const [key, object] of saved) this.#objects.set(key, object)
    }
  }

  delete(kind: Kind, name: string): void {
    if (kind === Pod) this.stoppedPods.push(name)
    this.put(kind, name, { metadata: { deletionTimestamp: new Date(this.nowMs).toISOString() } })
  }

  setReady(name: string, isReady: boolean): void {
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'Unknown' }]
    this.put(Machine, name, { metadata: { labels: { name } }, spec: {}, status: { agentVersion: '1', conditions } })
  }

  /** A claim with the volume `old-NAME` and the backup `NAME`. */
  addClaim(name: string, machine = 'm1', volumeName = `old-${name}`): void {
    const claim = this.put(PersistentVolumeClaim, name, { spec: { volumeName } })
    const directory = { name: volumeName, machine, state: 'Created', reclaimPolicy: 'Delete' } as const
    this.put(PersistentVolume, directory.name, directoryFor(claim as PersistentVolumeClaim, directory))
    this.addBackup(name)
  }

  addBackup(name: string, kind = 'PersistentVolumeClaim', status: object = {}): void {
    const completed = { phase: 'Completed', setID: 'set', ...status }
    this.put(VolumeBackup, name, { spec: { source: { kind, name } }, status: completed })
  }

  /** The StatefulSet `db`, its pod `db-0` and its claims, on m1. */
  addApplication(claims: readonly string[]): this {
    for (const name of claims) this.addClaim(name)
    this.put(StatefulSet, 'db', { spec: { template: { spec: buildPodSpec(claims) } } })
    this.put(Pod, 'db-0', {
      metadata: { ownerReferences: [{ kind: 'StatefulSet', name: 'db', controller: true }] },
      spec: buildPodSpec(claims, { nodeName: 'm1' }),
      status: { phase: 'Running' },
    })
    return this
  }

  /** Creates the transfers `NAME-CLAIM`. */
  addGroup(name: string, claims: readonly string[], buildSpec: (claim: string) => object = () => ({})): void {
    const group = { name, claimNames: claims }
    for (const claimName of claims)
      this.put(VolumeTransfer, `${name}-${claimName}`, { spec: { claimName, group, ...buildSpec(claimName) } })
  }

  status(transferName: string): TransferStatus {
    return this.get(VolumeTransfer, transferName)?.status ?? {}
  }

  /** The volume that a new pod would get for the claim, if any. */
  mountable(claim: string): string | undefined {
    const volume = boundVolume(claim, this.observe())
    return volume && !heldBy(volume) ? volume.metadata.name : undefined
  }

  locate(claim: string): string | undefined {
    const volume = this.get(PersistentVolume, this.mountable(claim))
    return volume && directoryMachine(volume)
  }

  /** Creates a transfer, and runs until it can make no more progress. */
  async transfer(name: string, spec: object): Promise<TransferStatus> {
    this.put(VolumeTransfer, name, { spec })
    await this.run()
    return this.status(name)
  }

  async advance(ms: number): Promise<void> {
    this.nowMs += ms
    await this.run()
  }

  /** Runs one write at a time until none is due, and returns their number. `seed` varies their order. */
  async run(beforeStep: (step: number) => void = () => {}, seed = 0): Promise<number> {
    for (let step = 0; step < MAX_STEPS; step++) {
      beforeStep(step)
      const actions = [
        ...listCopyActions(this),
        ...this.#controllerActions(),
        ...this.agentActions(),
        ...this.#volumeActions(),
      ]
      if (actions.length === 0) return step
      await actions[((seed * (step + 1) ** 2) % 101) % actions.length]?.()
    }
    throw new Error('the controller does not settle')
  }

  #controllerActions(): Action[] {
    const observed = this.observe()
    const client = {
      get: async (kind: Kind, name: string) => this.get(kind, name),
      getHistory: async () => undefined,
      list: async (kind: Kind) => ({ items: this.list(kind) }),
      create: async (kind: Kind, draft: ApiObject) => this.put(kind, draft.metadata.name, draft),
      patch: async (kind: Kind, name: string, { body }: { body: object }) => this.put(kind, name, body),
      delete: async (kind: Kind, name: string) => this.delete(kind, name),
      post: async (kind: Kind, name: string) => this.delete(kind, name),
    }
    const context = { client, observed, events: { record: () => {} }, call: {} } as unknown as Context
    const steps = [
      ...observed.transfers.map((transfer) => plan(transfer, observed)),
      ...this.list(PersistentVolume).map((volume) => endOrphanedHold(PersistentVolume, volume, observed)),
    ]
    return steps.flatMap((step) => (step && step.do !== 'wait' ? () => apply(step, context) : []))
  }

  protected *agentActions(): Iterable<Action> {
    for (const transfer of this.list(VolumeTransfer)) {
      const { phase, progress } = transfer.status ?? {}
      const report = (change: object) => () =>
        this.put(VolumeTransfer, transfer.metadata.name, { status: { progress: change } })
      if (isAwaitingMachine(transfer))
        yield report({ version: TRANSFER_VERSION, completed: phase, compared: true, ...this.progress })
      if (progress?.completed === 'Switching' && !progress.replacedState) yield report({ replacedState: 'Kept' })
    }
    for (const unit of this.list(Unit)) {
      const machineName = heldBy(unit) ? '' : unit.spec.machineName
      if (unit.status?.machineName !== machineName)
        yield () => this.put(Unit, unit.metadata.name, { status: { machineName } })
    }
  }

  /** The agent removes a volume before the binder can correct its phase, which is the worst order. */
  *#volumeActions(): Iterable<Action> {
    for (const volume of this.list(PersistentVolume)) {
      const { name } = volume.metadata
      const phase = this.get(PersistentVolumeClaim, volume.spec.claimRef?.uid) ? 'Bound' : 'Released'
      if (isToBeRemoved(volume) && !this.isRemovalDelayed) yield () => this.removeVolume(name)
      else if (volume.status?.phase !== phase) yield () => this.put(PersistentVolume, name, { status: { phase } })
    }
  }

  protected removeVolume(name: string): void {
    this.#objects.delete(`PersistentVolume/${name}`)
  }

  observe(): Observed {
    return {
      transfers: this.list(VolumeTransfer),
      machines: this.list(Machine),
      getBackup: (name) => this.get(VolumeBackup, name),
      listBackups: () => this.list(VolumeBackup),
      getClaim: (name) => this.get(PersistentVolumeClaim, name),
      listClaims: () => this.list(PersistentVolumeClaim),
      listCopies: () => this.list(DataCopy),
      listRelocatedCopies: () => this.list(DataCopy).filter(({ metadata }) => metadata.namespace !== 'shop'),
      listVolumes: () => this.list(PersistentVolume),
      getVolume: (name) => this.get(PersistentVolume, name),
      getUnit: (name) => this.get(Unit, name),
      listClaimPods: (name = '') => this.list(Pod).filter((pod) => claimNames(pod).includes(name)),
      listUnits: () => this.list(Unit),
      listScheduled: () => [...this.list(Unit), ...asUnits(this.list(Pod))],
      getClaimScope: () => ({ namespace: 'shop', pods: this.list(Pod), workloads: this.list(StatefulSet) }),
      getBudgetLookups: (overlay) => createBudgetLookups(this.#budgetSources(), overlay),
      now: new Date(this.nowMs),
    }
  }

  #budgetSources(): LookupSources {
    const cache = (kind: Kind): unknown => {
      const objects = createObjectCache(log)
      objects.replace(this.list(kind) as ApiObject[])
      return objects
    }
    const findBudgets: LookupSources['findBudgets'] = () => []
    const ownersIn: LookupSources['ownersIn'] = () => (kind, name) => this.get(kind, name) as ApiObject | undefined
    return {
      machines: cache(Machine),
      units: cache(Unit),
      pods: cache(Pod),
      findBudgets,
      ownersIn,
    } as LookupSources
  }
}
