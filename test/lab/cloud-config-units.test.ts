// deadline: 120 s
/** Unit commands and the stand-ins for the CoreOS daemons, on a machine of `flotilla up`. */
import * as assert from 'uvu/assert'
import { Pod } from '../../crds/index.ts'
import { isActive, type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('units of a cloud-config', { needs: ['lab', 'nftables', 'kubectl'] })
let fleet: LabFleet

const SLEEPER = '[Service]\nExecStart=/bin/sleep infinity\n'
const ONESHOT = '[Service]\nType=oneshot\n'
const needing = (units: string) => `[Unit]\nRequires=${units}\nAfter=${units}\n`
const started = (name: string, content?: string) => ({ name, content, command: 'start' })

const on = async (script: string) => (await fleet.on('m1', script)).trim()
const states = async (units: string) => (await on(`systemctl is-active ${units} || true`)).split('\n').join(' ')

/** Returns the output. Rejects if the command fails. */
function apply(text: string, flags = ''): Promise<string> {
  const program = '$(readlink /proc/$(systemctl show -P MainPID flotilla-agent)/exe) /opt/flotilla/flotilla.js'
  return on(`echo ${Buffer.from(text).toString('base64')} | base64 -d | ${program} cloud-config apply ${flags} - 2>&1`)
}
const withUnits = (units: readonly object[], more = {}) =>
  `#cloud-config\n${JSON.stringify({ coreos: { units }, ...more })}`

test.before(async () => {
  fleet = await startLabFleet(1)
})
test.after(async () => void (await fleet[Symbol.asyncDispose]()))

test('each command waits for its job, and a failure or timeout only warns', async () => {
  const output = await apply(
    withUnits(
      [
        started('prepare.service', `${ONESHOT}ExecStart=/bin/sh -c 'sleep 0.5; echo prepared >/var/lib/order'\n`),
        started('use.service', `${ONESHOT}ExecStart=/bin/sh -c 'echo used >>/var/lib/order'\n`),
        started('fails.service', `${ONESHOT}ExecStart=/bin/false\n`),
        started('lacks.service', needing('absent.service') + SLEEPER),
        started('hangs.service', `${ONESHOT}ExecStart=/bin/sleep infinity\n`),
        started('worker@1.service'),
        { name: 'worker@.service', content: SLEEPER },
        started('written.service'),
      ],
      { write_files: [{ path: '/etc/systemd/system/written.service', content: SLEEPER }] },
    ),
    '--unit-timeout 4s',
  )
  assert.is(await on('cat /var/lib/order'), 'prepared\nused')
  assert.match(output, /warning: fails\.service: start failed/)
  assert.match(output, /warning: lacks\.service: start failed: .*absent\.service/)
  assert.match(output, /warning: hangs\.service: start did not finish within 4 s/)
  assert.is(await states('hangs worker@1 written'), 'activating active active')
})

test('a fleet unit that requires the daemons starts once the network exists', async () => {
  const content = needing('etcd.service etcd2.service etcd-member.service fleet.service flanneld.service') + SLEEPER
  await fleet.apply({ 'needs.service': { spec: { content } } })
  const waiting = async () => assert.is(await states('etcd2 fleet flanneld needs'), 'active active activating inactive')
  await until(() => waiting().then(() => true), { what: 'only flanneld to wait', timeoutMs: 20_000 })
  const spec = { nodeSelector: { no: 'machine' }, containers: [{ name: 'a', image: 'a' }] }
  await fleet.product.admin.create(Pod, { metadata: { name: 'requests-a-network', namespace: 'default' }, spec })
  await fleet.waitForUnit('needs.service', isActive, 30_000)
  assert.match(await on('systemctl show -P Description etcd'), /stand-in/)
})

test('a unit that requires etcd can use it at once, and the session outlives new agent settings', async () => {
  const probe = `/bin/bash -c 'exec 3<>/dev/tcp/127.0.0.1/4001; printf "GET /health HTTP/1.0\\\\r\\\\n\\\\r\\\\n" >&3; grep -q true <&3'`
  await on('systemctl stop etcd2')
  const client = started(
    'client.service',
    `${needing('etcd2.service')}${ONESHOT}RemainAfterExit=yes\nExecStart=${probe}\n`,
  )
  const file = withUnits([started('etcd2.service'), client])
  const output = await apply(file)
  assert.not.match(output, /warning/)
  assert.match(output, /flotilla-agent\.service: restarts with these settings when/)
  assert.is(await states('client'), 'active')
  assert.match(await apply(file), /^-: unchanged$/)
})

test('a real unit takes precedence over the compatibility unit', async () => {
  await on('systemctl stop etcd-member')
  await apply(withUnits([started('etcd-member.service', SLEEPER)]))
  await on('systemctl daemon-reload')
  assert.is(await on('systemctl show -P SubState etcd-member'), 'running')
  assert.match(await apply(withUnits([started('etcd-member.service')])), /has its own etcd-member\.service/)
})

test.run()
