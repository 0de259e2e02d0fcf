/** The cache of the nftables table, against the real nft. */
import { execSync } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setImmediate } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { apply, PeerRejectedError } from '../../../node-agent/network/kernel.ts'
import { POLICIES_TABLE } from '../../../node-agent/network/names.ts'
import { createTable } from '../../../node-agent/network/table.ts'
import { createPolicyApplier, type Policy } from '../../../node-agent/network-policy/apply.ts'
import { createPolicyTable } from '../../../node-agent/network-policy/table.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'

moveToOwnNetwork()

const test = suiteOf('the cached nftables table', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables'] })
const RANGES = {
  own: '10.244.1.0/24',
  all: ['10.244.0.0/16'],
  isMasqueraded: true,
  isTunneled: true,
  services: { cidr: '10.96.0.0/16', dnsAddress: '10.96.0.53', exempt: [] },
}
const shell = (script: string) => execSync(script, { encoding: 'utf8', timeout: 30_000 })

test('a rule that is deleted while the table is being read for a Service is repaired', async () => {
  const table = createTable()
  await table.syncRules(RANGES)
  const intact = shell('nft list chain ip flotilla post')
  table.onMonitorLine(undefined) // drops the cache

  const syncing = table.syncElements((elements) => elements)
  await setImmediate()
  // The event loop is blocked, so nft has read the rules and begun to print them when they are deleted.
  shell(`while grep -qsx 'wchar: 0' /proc/$(pgrep --parent ${process.pid} --exact nft)/io; do sleep 0.05; done`)
  shell('nft flush chain ip flotilla post')
  table.onMonitorLine('delete rule ip flotilla post handle 9')
  table.onMonitorLine('# new generation 4 by process 2 (nft)')
  await syncing

  await table.syncRules(RANGES)
  assert.is(shell('nft list chain ip flotilla post'), intact)
})

/**
 * The child at `position`, counted from 1, gets SIGTERM, as when systemd stops the agent. It sends the signal itself,
 * because nft could finish before one from this process arrives.
 */
function terminateChild(position: number) {
  let count = 0
  const onChild = (message: unknown): void => {
    if (++count !== position) return
    const child = (message as { process: { spawn(options: object): void } }).process
    const spawn = child.spawn.bind(child)
    child.spawn = (options) => spawn({ ...options, file: 'sh', args: ['sh', '-c', 'kill -TERM $$'] })
  }
  subscribe('child_process', onChild)
  return { [Symbol.dispose]: () => void unsubscribe('child_process', onChild) }
}

const CALLS = ['reads the old table', 'replaces it', 'reads the new table', 'stamps it']
for (const [index, call] of CALLS.entries())
  test(`an agent that is stopped while nft ${call} keeps the rules of Services`, async () => {
    await createTable().syncRules(RANGES)
    shell("nft 'add element ip flotilla vip { 10.96.0.9 . tcp . 80 : goto n1 }'")
    using _termination = terminateChild(index + 1)
    const syncing = createTable().syncRules({ ...RANGES, isMasqueraded: false })
    const outcome = await syncing.then(() => 'succeeded', String)
    assert.match(shell('nft list map ip flotilla vip'), '10.96.0.9')
    assert.match(outcome, 'was terminated by SIGTERM')
  })

test('a frontend that nft rejects is reported once, and blocks neither other frontends nor the rules', async () => {
  const table = createTable()
  await table.syncRules(RANGES)
  const rejected: string[] = []
  const sync = (...ports: number[]) => {
    const keys = ports.map((port) => `10.96.0.7 . tcp . ${port}`)
    const elements = new Map(keys.map((key) => [key, new Map([[`vip ${key}`, 'goto n1']])]))
    return table.syncElements(
      () => elements,
      (key) => rejected.push(key),
    )
  }
  await sync(80, 99_999)
  assert.match(shell('nft list map ip flotilla vip'), '10.96.0.7 . tcp . 80')
  await sync(99_999, 81)
  await table.syncRules(RANGES)
  assert.match(shell('nft list map ip flotilla vip'), '10.96.0.7 . tcp . 81')
  assert.equal(rejected, ['10.96.0.7 . tcp . 99999'])
})

test('a policy that nft rejects isolates its pods, and the other policies apply', async () => {
  const policy = (namespace: string, port: number) =>
    ({ metadata: { name: 'web', namespace }, spec: { podSelector: {}, ingress: [{ ports: [{ port }] }] } }) as Policy
  const pod = (namespace: string, address: string) => ({
    uid: namespace,
    namespace,
    labels: {},
    addresses: [address],
    ports: [],
  })
  const rejected: unknown[] = []
  const applyPolicies = createPolicyApplier(createPolicyTable(), ({ metadata }) => rejected.push(metadata.namespace))
  const own = [pod('bad', '10.244.1.2'), pod('good', '10.244.1.3')]
  await applyPolicies({ policies: [policy('bad', 99_999), policy('good', 80)], own, parties: [], namespaces: {} })

  const rulesOf = (address: string): string => {
    const chain = new RegExp(`${address} : goto (\\w+)`).exec(shell(`nft list map ${POLICIES_TABLE} ingress`))?.[1]
    return shell(`nft list chain ${POLICIES_TABLE} ${chain}`)
  }
  assert.equal(rejected, ['bad'])
  assert.match(rulesOf('10.244.1.2'), 'goto no')
  assert.not.match(rulesOf('10.244.1.2'), 'accept')
  assert.match(rulesOf('10.244.1.3'), 'dport 80 accept')
})

test("a peer's rejected route is distinguished from a failed setup, and later routes are added", async () => {
  const prepare = ['link add uplink type bridge', 'addr add 192.0.2.1/24 dev uplink', 'link set uplink up']
  const finish = [
    'route replace 10.244.2.0/24 via 192.0.2.255 dev uplink',
    'route replace 10.244.3.0/24 via 192.0.2.3 dev uplink',
  ]
  const attempt = () => apply({ prepare, forward: [], finish }).catch((error: unknown) => error)
  assert.instance(await attempt(), PeerRejectedError)
  assert.match(shell('ip route'), '10.244.3.0/24')
  assert.match(String(await attempt()), 'File exists')
})

test.run()
