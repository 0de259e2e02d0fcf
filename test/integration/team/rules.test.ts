// deadline: 60 s
/** The rules for upgrades, legacy clients and restarts apply to kubectl, and commands print each API warning once. */

import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readKeyFile } from '../../../api-server/backups/key-files.ts'
import { verifySnapshot } from '../../../api-server/store/snapshot/file.ts'
import { CONTROLLERS_USER, FLEET_V1_USER, MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { Lease, Unit, Upgrade } from '../../../crds/index.ts'
import { LEGACY_CLIENTS_ANNOTATION } from '../../../crds/keys/access.ts'
import { UPGRADE_BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { startUpgradeFleet } from '../../support/api/upgrade-fleet.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type Kubectl, type KubectlResult, kubectls } from '../../support/clients/kubectl.ts'
import { UPGRADE_SPEC } from '../../support/fakes/upgrade-hosts.ts'
import { until } from '../../support/until.ts'

const test = suite("the server's safety rules")
const CONTENT = '[Service]\nExecStart=/bin/true\n'
let server: TestServer
let program: Kubectl

test.before(async () => {
  server = await startTestServer({ secureDefaults: true, store: 'embedded' })
  program = (await kubectls()).at(-1) as Kubectl
})
test.after(() => server[Symbol.asyncDispose]())

function kubectl(line: string, input: object = {}): Promise<KubectlResult> {
  return program.run(line.split(' '), { kubeconfig: server.kubeconfig, input: JSON.stringify(input) })
}

function setLegacyClients(value: string): Promise<KubectlResult> {
  return kubectl(`annotate --overwrite namespace kube-system ${LEGACY_CLIENTS_ANNOTATION}=${value}`)
}

test('no host installs before a backup, unless the Upgrade skips it for its version', async () => {
  await using fleet = await startUpgradeFleet(server)
  const readStatus = async () => (await server.admin.get(Upgrade, 'flotilla')).status
  const obstacle = join(server.dataDir, 'backups')
  writeFileSync(obstacle, '')
  const { apiVersion, kind } = Upgrade
  await kubectl('create --validate=false -f -', {
    apiVersion,
    kind,
    metadata: { name: 'flotilla' },
    spec: UPGRADE_SPEC,
  })
  await until(async () => (await readStatus())?.message.includes('spec.skipBackupFor'), {
    what: 'the failure',
    timeoutMs: 15_000,
  })
  assert.equal(fleet.hosts.started, [])

  await kubectl('patch upgrade flotilla --type=merge -p {"spec":{"skipBackupFor":"2.0"}}')
  await fleet.untilInstalling('a')
  assert.is((await readStatus())?.backup, undefined)

  rmSync(obstacle)
  await kubectl('patch upgrade flotilla --type=merge -p {"spec":{"skipBackupFor":"1.9"}}')
  fleet.hosts.finish()
  await fleet.untilInstalling('b')
  const { file = '', keyFile = '' } = (await readStatus())?.backup ?? {}
  await verifySnapshot(file, { secret: await readKeyFile(keyFile) })
})

test('the controllers may request that backup, and other users may not', async () => {
  const requestAs = (user: string) =>
    server.request('POST', UPGRADE_BACKUP_PATH, { headers: { 'impersonate-user': user } })
  assert.is((await requestAs(CONTROLLERS_USER)).code, 200)
  assert.is((await requestAs('tenant')).code, 403)
})

test('access for legacy clients has a warning, and is refused if it would not take effect', async () => {
  const bind = `create clusterrolebinding socket --clusterrole=${FLEET_V1_USER} --group=${MACHINES_GROUP}`
  assert.match((await kubectl(bind)).stderr, 'this fleet denies legacy clients')
  assert.match((await setLegacyClients('allowed')).stderr, 'Warning: every local user')
  assert.match((await kubectl(bind)).stderr, 'Warning: root or core')

  const metadata = { name: 'flotilla-server-old', namespace: 'kube-system' }
  await server.admin.create(Lease, { metadata, spec: { holderIdentity: '192.0.2.7:6443' } })
  assert.match((await setLegacyClients('denied')).stderr, '192.0.2.7:6443 cannot deny them')
  await server.admin.delete(Lease, metadata.name, { namespace: metadata.namespace })
  assert.is((await setLegacyClients('denied')).code, 0)
  assert.is((await kubectl('label clusterrolebinding socket stays=updatable')).code, 0)
  assert.match((await runCommand(['legacy-clients', 'allow'], server)).stderr, /^warning: every local user.*\n$/)
})

test('a restart does not start a stopped unit', async () => {
  const name = 'stopped.service'
  await server.admin.create(Unit, { metadata: { name }, spec: { content: CONTENT, desiredState: 'loaded' } })
  const { stderr } = await kubectl(`create --raw /apis/flotilla.dev/v1/units/${name}/action?do=restart -f -`)
  assert.match(stderr, `flotilla start ${name}`)
  assert.match((await runCommand(['restart', name], server)).stderr, `flotilla start ${name}`)
})

test('commands print a warning once, also in a dry run', async () => {
  const spec = { content: `${CONTENT}StateDirectory=db\n`, desiredState: 'inactive' }
  const stdin = JSON.stringify({ apiVersion: Unit.apiVersion, kind: Unit.kind, metadata: { name: 'db.service' }, spec })
  for (const line of ['apply -f - --dry-run', 'apply -f -', 'set requests db.service --cpu 1']) {
    const { stderr } = await runCommand(line.split(' '), { kubeconfig: server.kubeconfig, stdin })
    assert.is(stderr.match(/after a failover or a drain/g)?.length, 1, `${line}: ${stderr}`)
  }
})

test.run()
