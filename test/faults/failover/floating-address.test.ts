// deadline: 400 s
/** manifests/examples/floating-address.yaml on three machines, with real keepalived and HAProxy. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTree, tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

tolerateSlowHost()
const test = suiteOf('a floating address', { needs: [...FAULT_REQUIREMENTS, 'kubectl', 'haproxy', 'keepalived'] })
const MANIFEST = join(import.meta.dirname, '../../../manifests/examples/floating-address.yaml')
const UNIT = 'floating-address.service'
const WAIT = { timeoutMs: 15_000 }
let lab: LabFleet
let faults: LabFaults
let address: string

async function applyWith(value: string): Promise<void> {
  const file = join(tempDir(), 'unit.yaml')
  writeFileSync(file, readFileSync(MANIFEST, 'utf8').replace('CHANGE-ME', value))
  await lab.kubectl('apply', '-f', file)
}

async function readNetworkFacts(machine: string) {
  const { status } = await lab.product.admin.get(Machine, machine)
  return { addresses: status?.addresses, networks: status?.networks }
}

async function listHolders(machines: readonly string[] = lab.machines): Promise<string[]> {
  const found = await Promise.all(machines.map((machine) => faults.inside(machine, `ip address show to ${address}`)))
  return machines.filter((_, index) => found[index] !== '')
}

const allExcept = (machine: string): string[] => lab.machines.filter((other) => other !== machine)
const readJournal = (machine: string) => faults.inside(machine, `journalctl -u ${UNIT} -n 30 -o cat`)

/** Waits until exactly one of `machines` has the address and a proxy responds there. Returns that machine. */
function untilServed(machines: readonly string[] = lab.machines): Promise<string> {
  const findHolder = async () => {
    const holders = await listHolders(machines)
    if (holders.length !== 1) throw new Error(`held by [${holders}]\n${await readJournal('m1')}`)
    for (const scheme of ['http', 'https'])
      assert.match((await send(address, `${scheme}://other.example/`, { timeout: 2_000 })).body, 'no Ingress serves')
    return holders[0]
  }
  return until(findHolder, { what: 'one holder that serves', ...WAIT })
}

function untilLogged(message: string): Promise<unknown> {
  const isLogged = async () => {
    const journal = await readJournal('m1')
    return journal.includes(message) || Promise.reject(new Error(journal))
  }
  return until(isLogged, { what: message, ...WAIT })
}

test.before(async () => {
  lab = await startLabFleet(3)
  faults = labFaults(lab.product)
  const own = (await readNetworkFacts('m1')).addresses?.[0]?.address ?? ''
  address = [...own.split('.').slice(0, 3), 250].join('.')
  const spec = { rules: [ruleOf('site.example', pathTo('site'))] }
  await lab.product.admin.create(Ingress, { metadata: { name: 'site' }, spec }, { namespace: 'default' })
})
test.after.each(() => faults.restore())
test.after(async () => {
  await lab?.[Symbol.asyncDispose]()
  if (lab) removeTree(lab.product.dataDir)
})

test('the unit reports an unedited address and a missing keepalived, and starts once both are fixed', async () => {
  await applyWith('CHANGE-ME')
  await untilLogged('FLOATING_ADDRESS is CHANGE-ME; set it')
  await faults.inside('m1', 'mount --bind /dev/null /usr/sbin/keepalived')
  await applyWith(address)
  await untilLogged('keepalived is not installed')
  await faults.inside('m1', 'umount /usr/sbin/keepalived')
  await lab.waitForUnit(UNIT, ({ status }) => status?.activeReplicas === 3, WAIT.timeoutMs)
  await untilServed()
})

test("a restarted agent does not take the address as the machine's own", async () => {
  const holder = await untilServed()
  const before = await readNetworkFacts(holder)
  await faults.inside(holder, 'systemctl stop flotilla-agent')
  const body = { status: { addresses: null, networks: null } }
  await lab.product.admin.patch(Machine, holder, { type: 'merge', subresource: 'status', body })
  await faults.inside(holder, 'systemctl start flotilla-agent')
  await until(async () => (await readNetworkFacts(holder)).addresses, { what: 'a new status', ...WAIT })
  assert.equal(await readNetworkFacts(holder), before)
  assert.not.match(JSON.stringify(before), address)
  assert.not.match(await faults.inside(holder, 'cat /run/flotilla-ingress/haproxy.cfg'), address)
})

test('a killed keepalived leaves no address behind', async () => {
  const holder = await untilServed()
  await faults.inside(holder, `systemctl kill --signal=KILL ${UNIT}`)
  assert.is(await untilServed(allExcept(holder)), await untilServed())
})

for (const [fault, command, repair] of [
  ['hangs', 'systemctl kill --signal=STOP flotilla-ingress', 'systemctl kill --signal=CONT flotilla-ingress'],
  ['is stopped', 'systemctl stop flotilla-agent flotilla-ingress', 'systemctl start flotilla-agent'],
] as const)
  test(`the address leaves a machine whose proxy ${fault}`, async () => {
    const holder = await untilServed()
    await faults.inside(holder, command)
    assert.is(await untilServed(allExcept(holder)), await untilServed())
    await faults.inside(holder, repair)
  })

test('without the control plane and the agents, it leaves a host that is cut off, and has one holder afterward', async () => {
  const holder = await untilServed()
  faults.pauseControlPlane()
  await Promise.all(lab.machines.map(faults.stopAgent))
  await faults.cut(holder, 'both')
  await untilServed(allExcept(holder))
  await faults.heal(holder)
  await untilServed()
})

test('deleting the unit removes the address and its forwarding', async () => {
  await lab.kubectl('delete', 'unit', UNIT)
  for (const machine of lab.machines) {
    const isRemoved = async () => !(await faults.inside(machine, 'nft list tables')).includes('floating-address')
    await until(isRemoved, { what: `no table on ${machine}`, ...WAIT })
  }
  assert.equal(await listHolders(), [])
})

test.run()
