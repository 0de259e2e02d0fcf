// deadline: 600 s
/** The agent's loops with damaged caches, bad objects and a disk that accepts no writes. */
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { RECONCILE_FAILING } from '../../../lib/domain/machines/reconcile-failing.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf("the agent's loops", { needs: NEEDS })
const SLOW = { timeoutMs: 90_000 }
const CACHES = '/var/lib/flotilla/agent'
let fleet: PowerFleet
let serviceCount = 0

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

async function expectNewServiceOnHost3(): Promise<void> {
  const name = `web${++serviceCount}`
  const clusterIP = `10.96.7.${serviceCount}`
  const service = { apiVersion: 'v1', kind: 'Service', metadata: { name }, spec: { clusterIP, ports: [{ port: 80 }] } }
  const file = fleet.write('service.json', JSON.stringify(service))
  // host3 may have been the leader of etcd.
  await until(() => fleet.kubectl(`apply -f ${file}`), { what: `the Service ${name}`, ...SLOW })
  const inNetwork = `nsenter --net --target=${fleet.hosts.machine('host3').pid()}`
  const lookup = `busybox nslookup -type=a ${name}.default.svc.cluster.local 10.96.0.53`
  for (const command of ['nft list table ip flotilla', lookup]) {
    const hasService = async () => (await runOrThrow('sh', ['-c', `${inNetwork} ${command}`])).includes(clusterIP)
    await until(hasService, { what: `${clusterIP} in "${command}"`, ...SLOW })
  }
}

test('an agent with damaged caches starts, and follows the fleet', async () => {
  const damage = 'for name in services subnets service-range policies host-ports; do echo {} >$name.json; done'
  await fleet.on('host3', `systemctl stop flotilla-agent; cd ${CACHES}; ${damage}; systemctl start flotilla-agent`)
  await expectNewServiceOnHost3()
})

test('a cache that cannot be saved is a problem until it is repaired', async () => {
  await fleet.on('host3', `rm ${CACHES}/names.json && mkdir -p ${CACHES}/names.json/obstacle`)
  await expectNewServiceOnHost3()
  const isReported = async () =>
    /ReconcileFailing.*saving DNS records/.test((await fleet.shell('flotilla status')).output)
  await until(isReported, { what: 'the problem', ...SLOW })
  await fleet.on('host3', `rm -r ${CACHES}/names.json`)
  const isCleared = async () =>
    !findCondition((await fleet.admin.get(Machine, 'host3')).status?.conditions, RECONCILE_FAILING)
  await until(isCleared, { what: 'the end of the condition', ...SLOW })
})

test('a Unit whose state directory cannot be read blocks no other Unit', async () => {
  await fleet.on('host3', 'ln -s looped /var/lib/looped')
  for (const name of ['looped', 'sound']) {
    const content = `[Service]\nStateDirectory=${name}\nExecStart=/bin/sleep 86400\n`
    const spec = { machineName: 'host3', desiredState: 'launched', content }
    await fleet.apply({ apiVersion: Unit.apiVersion, kind: Unit.kind, metadata: { name: `${name}.service` }, spec })
  }
  await until(() => fleet.on('host3', 'systemctl is-active sound'), { what: 'the other Unit', ...SLOW })
  assert.is(await fleet.on('host3', 'systemctl is-active looped || true'), 'inactive')
})

test('Service rules and DNS follow the fleet on a hung disk', async () => {
  await fleet.disk('host3').hang()
  try {
    await expectNewServiceOnHost3()
    await expectNewServiceOnHost3()
  } finally {
    await fleet.disk('host3').thaw()
  }
})

test('Service rules and DNS follow the fleet on a read-only disk', async () => {
  await fleet.disk('host3').makeReadOnly()
  await expectNewServiceOnHost3()
  await expectNewServiceOnHost3()
})

test.run()
