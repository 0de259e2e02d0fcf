// extended, deadline: 180 s
/** A joined host that the server rejects: it stops its work when its Machine was deleted, and for no other reason. */
import { createPublicKey } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { openApi } from '../../../bin/cli/client/api.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { Machine, Unit } from '../../../crds/index.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('machines that the server rejects')
const backup = join(tempDir(), 'before-any-machine')
let server: Product

test.before(async () => {
  server = await startProduct(['server'])
  await run('backup', backup)
})
test.after(async () => {
  await server.stop()
})

async function run(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, server)
  assert.is(code, 0, stderr)
  return stdout
}

const readyOf = async (name: string) =>
  findCondition((await server.admin.get(Machine, name)).status?.conditions, 'Ready')

/** Joins a host, and runs one unit on it. */
async function joinHost(name: string) {
  const [configDir, dataDir] = [tempDir(), tempDir()]
  const line = (await run('token', 'create')).trim().split(' ').slice(1)
  const joinFleet = () => run(...line, '--name', name, '--config-dir', configDir)
  await joinFleet()
  const kubeconfig = join(configDir, 'kubeconfig')
  const place = ['--data-dir', dataDir, '--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '']
  const startAgent = () => startFlotilla(['agent', '--kubeconfig', kubeconfig, ...place], kubeconfig)
  const pidFile = join(dataDir, 'unit.pid')
  writeFileSync(`${pidFile}.sh`, `echo $$ >${pidFile}.new; mv ${pidFile}.new ${pidFile}; exec sleep 600`)
  const spec = { content: `[Service]\nExecStart=/bin/sh ${pidFile}.sh\n`, machineName: name }
  await server.admin.create(Unit, { metadata: { name: `on-${name}.service` }, spec })
  const host = { agent: await startAgent() }
  await until(async () => existsSync(pidFile) && (await readyOf(name))?.status === 'True', { what: 'the unit to run' })
  const pid = Number(readFileSync(pidFile, 'utf8'))
  const isUnitRunning = () => existsSync(`/proc/${pid}/cwd`)
  return Object.assign(host, {
    configDir,
    dataDir,
    joinFleet,
    startAgent,
    isUnitRunning,
    [Symbol.asyncDispose]: async () => {
      await host.agent.stop()
      if (isUnitRunning()) process.kill(pid, 'SIGKILL')
    },
  })
}

test('deleting a Ready machine warns, and its agent stops its units', async () => {
  await using host = await joinHost('deleted')
  const api = openApi({ kubeconfig: server.kubeconfig }, {})
  const { warnings } = await api.request('DELETE', '/api/v1/nodes/deleted').finally(() => api.close())
  assert.match(warnings.join(), /machine deleted is Ready: its agent stops all its units and pods/)
  await until(() => !host.isUnitRunning(), { what: 'the unit to stop', timeoutMs: 10_000 })
  const copies = join(host.dataDir, 'agent/objects/Unit')
  await until(() => readdirSync(copies).length === 0, { what: 'the copy that a reboot would start to be removed' })
})

test('an expired certificate stops nothing, and the log and "why" advise joining again', async () => {
  await using host = await joinHost('expired')
  await host.agent.stop()
  const publicKey = createPublicKey(readFileSync(join(host.configDir, 'pki/machine.key')))
  const pki = await openPki(server.dataDir)
  const subject = { commonName: machineUser('expired'), organizations: [MACHINES_GROUP], days: -1 }
  writeFileSync(join(host.configDir, 'pki/machine.crt'), await pki.signClientKey(publicKey, subject))
  // No controllers run here to notice the silence.
  const conditions = [{ ...(await readyOf('expired')), status: 'Unknown', reason: 'LeaseExpired' }]
  await server.admin.patch(Machine, 'expired', {
    type: 'merge',
    subresource: 'status',
    body: { status: { conditions } },
  })

  host.agent = await host.startAgent()
  await host.agent.waitForLine(/rejects this machine: .* expired on .*flotilla token create/)
  await until(async () => (await readyOf('expired'))?.reason === 'CertificateExpired', { what: 'the reason' })
  const { stdout } = await flotilla(['why', 'machine/expired'], server)
  assert.match(stdout, /CertificateExpired: .*\nNext\n {2}on expired, join again .*flotilla token create/s)
  assert.not.match(
    host.agent.lines.join('\n'),
    /data directory|failed to write unit status|status not written|failed to renew/,
  )

  await host.joinFleet()
  await until(async () => (await readyOf('expired'))?.status === 'True', { what: 'the machine to return' })
  assert.ok(host.isUnitRunning())
})

test('restoring a backup that lacks the Machine stops none of its units', async () => {
  await using host = await joinHost('forgotten')
  const { dataDir } = server
  const listen = new URL(server.endpoints.api ?? '').host
  await server.stop()
  await run('restore', backup, '--force', '--data-dir', dataDir)
  server = await startProduct(['server', '--listen', listen], { dataDir })
  await host.agent.waitForLine(/rejects this machine/)
  assert.equal((await server.admin.list(Machine)).items, [])
  // A restart makes the agent decide again, and its exit shows that it has decided.
  await host.agent.stop()
  host.agent = await host.startAgent()
  await host.agent.waitForLine(/rejects this machine/)
  await host.agent.stop()
  assert.not.match(host.agent.lines.join('\n'), /Machine was deleted/)
  assert.ok(host.isUnitRunning())
})

test.run()
