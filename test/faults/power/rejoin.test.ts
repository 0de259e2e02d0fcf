// deadline: 900 s
/** A server that is down for its data or its disk is explained by `status`, and repaired by `machine add --server`. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('rejoining a server', { needs: NEEDS })
const step = scenario(test)
const DATA = '/var/lib/flotilla'
const WHOLE = /3 of 3 members are healthy/
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

async function waitForOutput(args: string, pattern: RegExp): Promise<void> {
  const matches = async (): Promise<boolean> => {
    const { output } = await fleet.shell(`flotilla ${args}`)
    assert.match(output, pattern, output)
    return true
  }
  await until(matches, { what: `${pattern} from "${args}"`, timeoutMs: 90_000 })
}

const whileStopped = (name: string, script: string) =>
  fleet.on(name, `systemctl stop flotilla-server && ${script} && systemctl start flotilla-server`)
const readPid = (name: string, service: string) => fleet.on(name, `systemctl show -P MainPID flotilla-${service}`)

async function expectRefusal(name: string, pattern: RegExp): Promise<void> {
  const { code, output } = await fleet.shell(`flotilla machine add --server root@${name}`)
  assert.is(code, 1, output)
  assert.match(output, pattern, output)
  assert.not.match(await fleet.on(name, `ls ${DATA}`), 'etcd.old')
}

step('the first server creates no fleet without its disk, and starts when the disk appears', async () => {
  await whileStopped('host1', `mkdir /var/lib/empty && mount --bind /var/lib/empty ${DATA}`)
  await fleet.on('host1', 'systemctl restart flotilla-agent')
  await waitForOutput('status', /host1 is down: .*data is missing/)
  assert.not.match(await fleet.on('host1', `ls ${DATA}`), /pki|etcd/)
  await fleet.on('host1', `umount --lazy ${DATA} && systemctl restart flotilla-agent`)
  await waitForOutput('etcd status', WHOLE)
})

step('the first server rejoins after it has lost its data', async () => {
  await whileStopped('host1', `rm -r ${DATA}/etcd ${DATA}/etcd-member.json ${DATA}/pki ${DATA}/*kubeconfig`)
  assert.match(await fleet.flotilla('machine add --server root@host1'), WHOLE)
})

step('a rolled-back server is explained, and rejoins without a restart of its agent', async () => {
  // The restart also makes another member the leader, which remembers how much this one has acknowledged.
  await whileStopped('host3', `cp -a ${DATA}/etcd /var/lib/earlier`)
  await waitForOutput('etcd status', WHOLE)
  await fleet.kubectl('create configmap later')
  await whileStopped('host3', `rm -r ${DATA}/etcd && mv /var/lib/earlier ${DATA}/etcd`)
  for (const args of ['status', 'etcd status', 'why machine/host3'])
    await waitForOutput(args, /is damaged .*flotilla machine add --server host3/)

  const agent = await readPid('host3', 'agent')
  const output = await fleet.flotilla('machine add --server root@host3')
  assert.match(output, WHOLE)
  await fleet.on('host3', `test -s ${/is kept in (\S+);/.exec(output)?.[1]}/member/snap/db`)
  await fleet.kubectl('get configmap later', 'host3')
  assert.is(await readPid('host3', 'agent'), agent)
})

step('a healthy server is left alone', async () => {
  const server = await readPid('host3', 'server')
  assert.not.match(await fleet.flotilla('machine add --server root@host3'), 'aside')
  assert.is(await readPid('host3', 'server'), server)
})

step('a stopped server is reported, and does not rejoin without a quorum', async () => {
  await fleet.on('host2', `systemctl stop flotilla-server && echo test >${DATA}/etcd/damaged`)
  await waitForOutput('status', /host2 is down: its service is stopped/)
  await fleet.on('host3', 'systemctl stop flotilla-server')
  await expectRefusal('host2', /other servers have no quorum/)
  await fleet.on('host2', `rm ${DATA}/etcd/damaged`)
  for (const name of ['host2', 'host3']) await fleet.on(name, 'systemctl start flotilla-server')
  await waitForOutput('etcd status', WHOLE)
})

step('a server on a read-only disk is explained, and does not rejoin', async () => {
  await fleet.disk('host2').makeReadOnly()
  await waitForOutput('etcd status', /host2 is down: .*(?:read-only|EROFS)/i)
  await expectRefusal('host2', /the disk that holds \S+ has failed/)
})

test.run()
