// deadline: 600 s
/** What `flotilla status` says about crashed hosts, a silent one and a lost quorum. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/index.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('status after power cuts', { needs: NEEDS })
const SLOW = { timeoutMs: 60_000 }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

async function waitForStatus(pattern: RegExp): Promise<string> {
  const read = async () => {
    const { output } = await fleet.shell('flotilla status --all')
    assert.match(output, pattern, output)
    return output
  }
  return until(read, { what: `a status with ${pattern}`, ...SLOW })
}

async function waitForRun(restartCount: number) {
  const read = async () => {
    const [status] = (await fleet.admin.get(Pod, 'stock', { namespace: 'default' })).status?.containerStatuses ?? []
    return status?.ready && status.restartCount === restartCount && status
  }
  return until(read, { what: `restart ${restartCount}`, ...SLOW })
}

test('three crashes of a host are reported as such, and not blamed on its pod', async () => {
  const spec = { nodeName: 'host3', containers: [{ name: 'c', image: IMAGE, command: ['sleep', '86400'] }] }
  await fleet.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'stock' }, spec })
  await waitForRun(0)
  for (const crash of [1, 2, 3]) {
    await fleet.flush(['host3'])
    await fleet.cut(['host3'])
    await fleet.boot(['host3'])
    assert.is((await waitForRun(crash)).lastState?.terminated?.reason, 'HostCrashed')
  }
  const output = await waitForStatus(/^machine\/host3: the host crashed or lost its power or disk \d+ times/m)
  assert.not.match(output, 'pod/stock')
})

test('a silent machine is named before its lease expires', async () => {
  await fleet.on('host2', 'systemctl stop flotilla-agent')
  try {
    assert.not.match(await waitForStatus(/machine\/host2: has sent no heartbeat/), 'no problems found')
  } finally {
    await fleet.on('host2', 'systemctl start flotilla-agent')
  }
})

test('a lost quorum is reported to administrators and tenants, also after the last server has restarted', async () => {
  await fleet.run('flotilla user create tenant --role edit -n default >tenant.kubeconfig')
  const expectReports = async (): Promise<void> => {
    for (const flags of ['', '--kubeconfig tenant.kubeconfig', '--kubeconfig tenant.kubeconfig -n default']) {
      const { code, output } = await fleet.shell(`flotilla status --check ${flags}`)
      assert.equal([code, output.includes('quorum')], [1, true], output)
    }
  }
  await fleet.cut(['host1', 'host2'])
  await expectReports()
  await fleet.cut(['host3'])
  await fleet.boot(['host3'])
  await expectReports()
  await fleet.boot(['host1', 'host2'])
  await fleet.waitUntilBack()
})

test.run()
