import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findNetworkFaults } from '../../../../../bin/install/remote/pod-network.ts'
import type { Machine } from '../../../../../crds/index.ts'
import { reporting } from '../../../../support/objects/network-conditions.ts'
import { machine } from '../../../../support/objects/objects.ts'

const test = suite('the pod network of an added machine')

const ADDED = machine('m3')
const CONNECTED = reporting(ADDED, 'InNetwork')
const SUBNETS = [
  { metadata: { name: 'flannel' }, spec: { cidr: '10.244.0.0/16' } },
  ...[1, 2, 3].map((n) => ({
    metadata: { name: `lease-${n}` },
    spec: { cidr: `10.244.${n}.0/24`, parent: 'flannel', machineName: `m${n}`, publicIP: `192.0.2.${n}` },
  })),
]
const { signal } = new AbortController()
const NO_WAIT = { timeoutMs: 0, intervalMs: 0 }

/** The added machine goes through `states`, and stays in the last. `peers` are the reasons that m1 and m2 report. */
async function check(
  states: readonly Machine[],
  { replies = '10.244.1.254\n10.244.2.254\n', peers = ['InNetwork', 'InNetwork'] } = {},
): Promise<string> {
  let calls = 0
  const others = peers.map((reason, at) => reporting(machine(`m${at + 1}`), reason))
  const flotilla = async (_: string, resource = '') =>
    JSON.stringify({ items: resource.startsWith('subnets') ? SUBNETS : [...others, states[calls++] ?? states.at(-1)] })
  const faults = await findNetworkFaults(flotilla, [{ name: 'm3', run: async () => replies }], signal, NO_WAIT)
  assert.ok(faults)
  return faults.get('m3') ?? 'ready'
}

test('a machine is ready once every healthy peer has replied', async () => {
  assert.is(await check([ADDED, reporting(ADDED, 'PeersUnreachable'), CONNECTED]), 'ready')
  assert.is(await check([CONNECTED], { replies: '10.244.1.254\n', peers: ['InNetwork', 'NotInNetwork'] }), 'ready')
})

test('a machine that passes only its local checks is not reported as ready', async () => {
  const probing = reporting(ADDED, 'Probing')
  assert.match(await check([probing, reporting(ADDED, 'PeersUnreachable')]), 'needs WireGuard')
  assert.match(await check([probing]), 'no result yet')
})

test("the agent's report is not enough", async () => {
  assert.match(await check([CONNECTED], { replies: '10.244.1.254\n' }), 'of m2; allow UDP port 8472')
  assert.match(await check([CONNECTED], { peers: ['NotInNetwork'] }), 'no other machine')
})

test('neither a missing pod network nor an unreachable API counts as a passed check', async () => {
  const members = [{ name: 'm3', run: async () => '' }]
  assert.is(await findNetworkFaults(async () => '{"items":[]}', members, signal, NO_WAIT), undefined)
  const faults = await findNetworkFaults(() => Promise.reject(new Error('no server')), members, signal, NO_WAIT)
  assert.is(faults?.get('m3'), 'it could not be checked: no server')
})

test.run()
