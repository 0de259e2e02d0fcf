// deadline: 60 s
/** A named user with the role cluster-admin needs no shared kubeconfig. `commands.test.ts` covers the other commands. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadKubeconfig, readCaBundle } from '../../../bin/cli/client/kubeconfig.ts'
import { ClusterRole } from '../../../crds/index.ts'
import { KEY_PATH } from '../../../lib/domain/restic/repository.ts'
import { BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { MEMBERS_PATH } from '../../../lib/domain/server-api/control-plane.ts'
import { SECRET_KEYS_PATH } from '../../../lib/domain/server-api/secret-keys.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createUser, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('named administrators')
let server: TestServer
let anna: TestUser

test.before(async () => {
  server = await startTestServer()
  anna = await createUser(server, 'anna', { role: 'cluster-admin' })
})
test.after(() => server?.[Symbol.asyncDispose]())

async function statusOf({ kubeconfig }: TestUser, path: string): Promise<number | undefined> {
  const headers = { authorization: `Bearer ${loadKubeconfig(kubeconfig).getCurrentUser()?.token}` }
  const response = await server.open(path, { as: server.anonymous, headers })
  return response.resume().statusCode
}

async function succeed(user: TestUser, command: string): Promise<string> {
  const { code, stdout, stderr } = await runCommand(command.split(' '), user)
  assert.is(code, 0, `${command}: ${stderr}`)
  return stdout
}

test('the role opens the backup, the keys and the legacy APIs', async () => {
  for (const path of [BACKUP_PATH, SECRET_KEYS_PATH, '/v2/keys', '/fleet/v1/units'])
    assert.is(await statusOf(anna, path), 200, path)
})

test('reading everything, writing every path, or the role in one namespace does not', async () => {
  const rules = [
    { verbs: ['get', 'list', 'watch'], apiGroups: ['*'], resources: ['*'] },
    { verbs: ['*'], nonResourceURLs: ['*'] },
  ]
  await server.admin.create(ClusterRole, { metadata: { name: 'auditor' }, rules })
  const auditor = await createUser(server, 'auditor', { role: 'auditor' })
  const local = await createUser(server, 'local', { role: 'cluster-admin', namespace: 'default' })
  for (const user of [auditor, local]) {
    for (const path of [BACKUP_PATH, SECRET_KEYS_PATH, KEY_PATH])
      assert.is(await statusOf(user, path), 403, `${user.name}: ${path}`)
    assert.is(await statusOf(user, '/v2/keys'), 401)
  }
})

test('the audit log names the user who downloads a backup', async () => {
  await statusOf(await createUser(server, 'ben', { role: 'cluster-admin' }), BACKUP_PATH)
  const isLogged = async (): Promise<boolean> => {
    const lines = (await readFile(join(server.dataDir, 'audit.log'), 'utf8')).split('\n')
    return lines.some((line) => line.includes('"user":"ben"') && line.includes(`"path":"${BACKUP_PATH}"`))
  }
  await until(isLogged, { what: 'the record of the download' })
})

test('the role admin covers the etcd members only if it is fleet-wide', async () => {
  // This server has no etcd, so it returns 404 to an authorized user.
  const cases = [
    [{ role: 'admin' }, 404],
    [{ role: 'admin', namespace: 'default' }, 403],
    [{ role: 'edit' }, 403],
  ] as const
  for (const [index, [grant, code]] of cases.entries())
    assert.is(await statusOf(await createUser(server, `user-${index}`, grant), MEMBERS_PATH), code)
})

test('kubeconfigs with a token follow a CA rotation, and then trust only the new CA', async () => {
  const viewer = await createUser(server, 'viewer', { role: 'view' })
  const oldCa = server.pki.caCertificate
  await succeed(anna, 'ca rotate')
  await succeed(viewer, 'version')
  assert.match(await succeed(anna, 'ca finish'), 'the old CA is no longer trusted')
  assert.is.not(server.pki.caCertificate, oldCa)
  for (const user of [anna, viewer]) {
    await succeed(user, 'get units')
    assert.is(readCaBundle(loadKubeconfig(user.kubeconfig))?.trim(), server.pki.caCertificate.trim())
  }
})

test.run()
