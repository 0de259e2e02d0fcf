// deadline: 900 s
/** One of three etcd members has a bad disk or wrong data. */
import * as assert from 'uvu/assert'
import { hostOfMemberName } from '../../../lib/domain/diagnosis/report.ts'
import { MEMBERS_PATH, type MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { HOSTS, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('power: a bad etcd member', { needs: NEEDS })
const SLOW = { timeoutMs: 120_000 }
const MAX_WRITE_MS = 15_000
const DATABASE = '/var/lib/flotilla/etcd/member/snap/db'
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const untilPrints = (command: string, expected: RegExp): Promise<void> =>
  untilMatches(async () => (await fleet.shell(command)).output, expected, SLOW)
const untilConsistent = (): Promise<void> => untilPrints('flotilla etcd status', /all members have the same data/)

async function findLeader(): Promise<string | undefined> {
  const { members } = JSON.parse(await fleet.kubectl(`get --raw ${MEMBERS_PATH}`)) as { members: MemberReport[] }
  const leader = members.find(({ role }) => role === 'leader')
  return leader && hostOfMemberName(leader.name)
}

function isServing(host: string): Promise<boolean> {
  return fleet.kubectl('get --raw /version', host).then(
    () => true,
    () => false,
  )
}

/** After a boot, a member is consistent before its server has finished its own check and listens. */
async function untilAllServe(): Promise<void> {
  for (const host of HOSTS) await until(() => isServing(host), { what: `the server on ${host}`, ...SLOW })
}

for (const fault of ['hang', 'makeReadOnly', 'fail'] as const)
  test(`the other servers keep writing after a disk fault of the leader: ${fault}`, async () => {
    await untilConsistent()
    await untilAllServe()
    const leader = await until(findLeader, { what: 'a leader', ...SLOW })
    const name = fault.toLowerCase()
    await fleet.disk(leader)[fault]()
    try {
      for (const other of HOSTS.filter((host) => host !== leader)) {
        const startMs = performance.now()
        await fleet.kubectl(`create configmap ${name}-${other}`, other)
        assert.ok(performance.now() - startMs < MAX_WRITE_MS, `the write through ${other} was slow`)
      }
      await until(async () => !(await isServing(leader)), { what: `the server on ${leader} stops`, ...SLOW })
      await fleet.apply({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } })
      await untilPrints('flotilla etcd status', /2 of 3 members are healthy/)
    } finally {
      await fleet.cut([leader])
      await fleet.boot([leader])
    }
    await untilConsistent()
  })

test('a server with a flipped bit does not serve, is reported, and can be rejoined', async () => {
  const readAccount = (host: string): Promise<string> =>
    fleet.kubectl("get configmap payee -o jsonpath='{.data.account}'", host)
  await untilAllServe()
  await fleet.kubectl('create configmap payee --from-literal account=ACCOUNT-1000', 'host1')
  await untilConsistent()
  await fleet.on('host1', `systemctl stop flotilla-server && grep -qa ACCOUNT-1000 ${DATABASE}`)
  await fleet.on('host1', `perl -0777 -pi -e s/ACCOUNT-1000/ACCOUNT-9000/g ${DATABASE}`)
  await fleet.on('host1', 'systemctl start flotilla-server')
  await untilPrints('flotilla status', /damaged/)
  assert.not.ok(await isServing('host1'))
  await fleet.kubectl('label configmap payee checked=yes', 'host2')
  await fleet.flotilla('machine add --server root@host1')
  await untilConsistent()
  for (const host of HOSTS) assert.is(await readAccount(host), 'ACCOUNT-1000')
})

test.run()
