// deadline: 60 s
/** The Upgrade through the real API server, controller and CLI. test/faults/package-upgrade has real hosts. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ClusterRole, Machine, UpdatePolicy, Upgrade } from '../../../crds/index.ts'
import { REBOOT_REQUEST } from '../../../crds/keys/machines.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { bindRole, MERGE } from '../../support/api/raw-api.ts'
import { startUpgradeFleet } from '../../support/api/upgrade-fleet.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { UPGRADE_SPEC } from '../../support/fakes/upgrade-hosts.ts'
import { until } from '../../support/until.ts'

const test = suite('the Upgrade')
const UPGRADES = '/apis/flotilla.dev/v1/upgrades'
const REQUEST = { metadata: { name: 'flotilla' }, spec: UPGRADE_SPEC }

async function fleetLock({ etcdV2Url }: TestServer, request: string): Promise<string> {
  const body = JSON.stringify({ client_params: { id: 'coreos-1', group: 'default' } })
  const headers = { 'fleet-lock-protocol': 'true', connection: 'close' }
  const response = await fetch(`${etcdV2Url}/fleetlock/v1/${request}`, { method: 'POST', headers, body })
  return response.text()
}

test('an upgrade and reboots exclude each other, also while the Upgrade is deleted', async () => {
  await using server = await startTestServer({ legacyListen: '127.0.0.1:0' })
  await using fleet = await startUpgradeFleet(server)
  const { admin } = server
  const listHolders = async () => (await admin.get(UpdatePolicy, 'default')).status?.holders
  assert.is(await fleetLock(server, 'pre-reboot'), '')
  await admin.create(Upgrade, REQUEST)
  const command = startCommand(['upgrade'], server)
  await command.waitForOutput(/waiting for the reboot of coreos-1/)
  assert.match((await command.interrupt()).stderr, 'to cancel it: flotilla upgrade --cancel')
  assert.equal(fleet.hosts.started, [])

  await fleetLock(server, 'steady-state')
  await fleet.untilInstalling('a')
  await admin.patch(Machine, 'b', { type: 'merge', body: { metadata: { annotations: { [REBOOT_REQUEST]: 'b-1' } } } })
  await admin.patch(Machine, 'b', {
    type: 'merge',
    subresource: 'status',
    body: { status: { update: { phase: 'Queued' } } },
  })
  assert.match((await runCommand(['status'], server)).stdout, /upgrade\/flotilla.*installing on a/)
  await admin.delete(Upgrade, 'flotilla')
  assert.match(await fleetLock(server, 'pre-reboot'), 'Flotilla is being upgraded')
  assert.match((await runCommand(['why', 'machine/b'], server)).stdout, 'Flotilla is being upgraded')
  assert.equal(await listHolders(), [])

  fleet.hosts.finish()
  await until(async () => (await listHolders())?.includes('id-b'), { what: 'the reboot', timeoutMs: 15_000 })
  assert.equal([(await admin.list(Upgrade)).items, fleet.hosts.started], [[], ['a']])
})

test('a halted upgrade fails the command, and is a problem until it is canceled', async () => {
  await using server = await startTestServer()
  await using fleet = await startUpgradeFleet(server)
  assert.match((await runCommand(['upgrade'], server)).stderr, 'no upgrade to follow')
  await server.admin.create(Upgrade, REQUEST)
  await fleet.untilInstalling('a')
  fleet.hosts.finish()
  await fleet.untilInstalling('b')
  fleet.hosts.finish('rolled-back')
  const { code, stdout, stderr } = await runCommand(['upgrade'], server)
  assert.is(code, 1)
  assert.match(stdout, /a: upgraded and healthy[\s\S]*upgraded 1 of 2 hosts to 2.0/)
  assert.match(stderr, /error: b rolled back.*\n {2}it is broken/)
  for (const args of [['status'], ['why', 'upgrade/flotilla'], ['update', 'status']])
    assert.match((await runCommand(args, server)).stdout, 'b rolled back')

  assert.match((await runCommand(['upgrade', '--cancel'], server)).stdout, 'canceled the upgrade to 2.0; 1 of 2')
  assert.not.match((await runCommand(['status'], server)).stdout, 'b rolled back')
})

test('every write requires the permission to run commands on all machines', async () => {
  await using server = await startTestServer()
  const rule = (...resources: string[]) => ({ verbs: ['*'], apiGroups: ['flotilla.dev'], resources })
  const writer = rule('upgrades', 'upgrades/status')
  const exec = rule('machines/exec')
  const roles = { writer: [writer], partial: [writer, { ...exec, resourceNames: ['a'] }], operator: [writer, exec] }
  for (const [name, rules] of Object.entries(roles))
    await server.admin.create(ClusterRole, { metadata: { name }, rules })
  const tryAs = async (role: string): Promise<number[]> => {
    await bindRole(server, role, role, role)
    const headers = { 'impersonate-user': role }
    const responses = [
      await server.request('GET', UPGRADES, { headers }),
      await server.request('POST', UPGRADES, { headers, body: REQUEST }),
      await server.request('PATCH', `${UPGRADES}/flotilla`, { headers, type: MERGE, body: {} }),
      await server.request('PATCH', `${UPGRADES}/flotilla/status`, { headers, type: MERGE, body: {} }),
      await server.request('DELETE', UPGRADES, { headers }),
    ]
    return responses.map(({ code }) => code)
  }
  for (const role of ['view', 'edit', 'writer', 'partial'])
    assert.equal(await tryAs(role), [200, 403, 403, 403, 403], role)
  assert.equal(await tryAs('operator'), [200, 201, 200, 200, 200])
})

test('a second Upgrade and invalid fields are rejected', async () => {
  await using server = await startTestServer()
  const changes = [
    { soak: 'long' },
    { version: '1 2' },
    { packages: [...UPGRADE_SPEC.packages, ...UPGRADE_SPEC.packages] },
  ]
  const bodies = changes.map((change) => ({ ...REQUEST, spec: { ...UPGRADE_SPEC, ...change } }))
  for (const body of [...bodies, { ...REQUEST, metadata: { name: 'second' } }])
    assert.is((await server.request('POST', UPGRADES, { body })).code, 422)
})

test.run()
