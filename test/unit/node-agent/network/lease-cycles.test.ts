/** Machines join, go silent and return against the real registry and store. Lease holders are checked at every revision. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Entry, objectOf } from '../../../../api-server/registry/entry.ts'
import { StatusError } from '../../../../api-server/registry/errors.ts'
import { mergePatch } from '../../../../api-server/registry/patch/merge.ts'
import type { Registry } from '../../../../api-server/registry/registry.ts'
import { plan } from '../../../../controllers/subnet/plan.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { Machine } from '../../../../crds/machine/machine.ts'
import { overlap, parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import { Subnet } from '../../../../crds/subnet/subnet.ts'
import { ApiError } from '../../../../lib/client/api-error.ts'
import { readSubnets } from '../../../../lib/domain/network/subnet-network.ts'
import { acquireLease, type LeaseDeps, leaseOf, statusChange } from '../../../../node-agent/network/lease.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { type Random, seeded } from '../../../support/inputs/random.ts'
import { withRegistry } from '../../api-server/registry/with-registry.ts'

const test = suite('subnet leases under machine churn')

const CYCLES = inputCount(2_000)
const MACHINES = Array.from({ length: 24 }, (_, at) => `m${at + 1}`)
const HOUR_MS = 3_600_000
const never = new AbortController().signal

/** The calls that leases need, on a registry instead of a server. */
function clientOf(registry: Registry): LeaseDeps['client'] {
  const parsed = new WeakMap<Entry, ApiObject>()
  const objectIn = (entry: Entry): ApiObject => {
    const object = parsed.get(entry) ?? objectOf(entry)
    parsed.set(entry, object)
    return object
  }
  const at = (kind: Kind, name: string) => ({ kind, namespace: undefined, name })
  const read = (kind: Kind, name: string) => objectIn(registry.get(at(kind, name)))
  const answered = async <T>(work: () => Promise<T> | T): Promise<T> => {
    try {
      return await work()
    } catch (error) {
      throw error instanceof StatusError ? new ApiError(error.status.code, error.status) : error
    }
  }
  const client = {
    get: (kind: Kind, name: string) => answered(() => read(kind, name)),
    list: (kind: Kind) => answered(() => ({ items: [...registry.feed.cache(kind).entries.from('')].map(objectIn) })),
    create: (kind: Kind, { metadata, ...rest }: ApiObject) => {
      const object = { ...rest, apiVersion: kind.apiVersion, kind: kind.kind, metadata }
      return answered(() => registry.create(kind, undefined, object))
    },
    patch: (kind: Kind, name: string, { body, subresource }: { body: unknown; subresource?: 'status' }) =>
      answered(() => registry.update(at(kind, name), (old) => mergePatch(old, body) as ApiObject, subresource)),
    delete: (kind: Kind, name: string) => answered(() => registry.delete(at(kind, name))),
  }
  return client as unknown as LeaseDeps['client']
}

/** Fails at the first revision at which a range has two holders. */
function watchHands(registry: Registry): { readonly revisions: number } {
  const held = new Map<string, Subnet>()
  const seen = { revisions: 0 }
  const deliver = ({ key, entry }: { key: string; entry: Parameters<typeof objectOf>[0] | undefined }) => {
    seen.revisions++
    held.delete(key)
    if (entry === undefined) return
    const subnet = objectOf(entry) as unknown as Subnet
    const range = parseRange(subnet.spec.cidr)
    for (const other of held.values()) {
      const theirs = parseRange(other.spec.cidr)
      const isShared = range && theirs && other.spec.parent && subnet.spec.parent && overlap(range, theirs)
      if (isShared) throw new Error(`${subnet.spec.cidr} of ${subnet.spec.machineName} is ${other.spec.machineName}'s`)
    }
    held.set(key, subnet)
  }
  registry.feed.cache(Subnet as Kind).watchers.add({ deliver } as never, undefined)
  return seen
}

interface World {
  readonly deps: Omit<LeaseDeps, 'machineName'>
  readonly random: Random
  nowMs: number
  /** The current range of each running machine. */
  readonly uses: Map<string, string>
  readonly last: Map<string, string>
  reused: number
  cycles: number
}

const subnetsOf = async ({ deps }: World) => (await deps.client.list(Subnet, {})).items

/** Simulates one sync of a machine's agent. */
async function work(world: World, machineName: string): Promise<void> {
  const { deps, last, uses } = world
  const before = last.get(machineName)
  const ends = { publicIP: `192.0.2.${machineName.slice(1)}`, vtepMAC: '02:00:00:00:00:01' }
  const check = async () => leaseOf(readSubnets(await subnetsOf(world)), machineName, before)
  let lease = await check()
  if (lease === undefined) {
    await acquireLease({ ...deps, machineName }, ends, before, never)
    lease = await check()
  }
  assert.ok(lease, `${machineName} has a range`)
  const status = lease && statusChange(lease, deps.now())
  const name = lease?.subnet.metadata.name ?? ''
  if (status) await deps.client.patch(Subnet, name, { type: 'merge', subresource: 'status', body: { status } })
  const range = lease?.subnet.spec.cidr ?? ''
  if (!uses.has(machineName) && before !== undefined) {
    world.cycles++
    if (range === before) world.reused++
  }
  uses.set(machineName, range)
  last.set(machineName, range)
}

/** Simulates the controller. */
async function expire(world: World): Promise<number> {
  const subnets = await subnetsOf(world)
  const actions = plan({ subnets, machines: [], isNeeded: false, now: world.deps.now() })
  const expired = actions.filter((action) => action.do === 'expire')
  for (const { subnet } of expired) await world.deps.client.delete(Subnet, subnet.metadata.name)
  return expired.length
}

async function start(registry: Registry, seed: number): Promise<World> {
  const random = seeded(seed)
  const client = clientOf(registry)
  const now = () => new Date(world.nowMs)
  const world: World = {
    random,
    uses: new Map(),
    last: new Map(),
    reused: 0,
    cycles: 0,
    nowMs: Date.now(),
    deps: { client, now, randomInt: random.below },
  }
  for (const name of MACHINES) await client.create(Machine, { metadata: { name } })
  // Ranges are scarce, so returning machines compete: 30, plus one that is reserved.
  await client.create(Subnet, { metadata: { name: 'flannel' }, spec: { cidr: '10.1.0.0/19' } })
  await client.create(Subnet, {
    metadata: { name: 'db' },
    spec: { cidr: '10.1.7.0/24', parent: 'flannel', reservation: true },
  })
  return world
}

test(`no range ever has two holders while machines return ${CYCLES} times after their leases expired`, () =>
  withRegistry(async ({ registry }) => {
    const world = await start(registry, 20_260_101)
    const seen = watchHands(registry)
    let expired = 0
    while (world.cycles < CYCLES) {
      const awake = MACHINES.filter(() => world.random.chance(0.6))
      for (const name of MACHINES) if (!awake.includes(name)) world.uses.delete(name)
      await Promise.all(awake.map((name) => world.uses.has(name) || work(world, name)))
      assert.is(new Set([...world.uses.values()]).size, world.uses.size)
      world.nowMs += (1 + world.random.below(23)) * HOUR_MS
      await Promise.all([...world.uses.keys()].map((name) => work(world, name)))
      expired += await expire(world)
    }
    assert.ok(expired > CYCLES / 10, `${expired} leases ran out`)
    assert.ok(world.reused > world.cycles / 2, `${world.reused} of ${world.cycles} got their own range again`)
    assert.ok(seen.revisions > CYCLES, `${seen.revisions} revisions were looked at`)
    assert.is((await subnetsOf(world)).find(({ spec }) => spec.cidr === '10.1.7.0/24')?.metadata.name, 'db')
  }))

test.run()
