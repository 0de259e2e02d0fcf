/** Commands against a scripted server of an earlier release, which accepts every write. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { CLIENT_CONFIG_PATH } from '../../../lib/client/client-config.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('commands with an old server')
const COMMANDS = [
  'legacy-clients deny',
  'drain m1 --move-volumes',
  'machine remove m1 --keep-server',
  'volume schedule --all',
  'volume import pvc/data --from -',
  'volume export pvc/data --to -',
  'image list',
  'status',
]

/** `paths` are the ones that it serves under /flotilla.dev. */
async function startServer(paths: readonly string[]) {
  const pki = await openPki(tempDir())
  const { caCertificate } = pki
  const { certificate: cert, key } = await pki.serverCredentials(['flotilla'])
  const config = { fleetID: '', isReady: true, servers: [], isComplete: true, caCertificate }
  const writes: string[] = []
  const server = createServer({ cert, key }, ({ method, url = '' }, response) => {
    if (method !== 'GET') writes.push(url)
    if (url.startsWith('/flotilla.dev/') && !paths.includes(url)) response.writeHead(404).end()
    else response.end(JSON.stringify(url === CLIENT_CONFIG_PATH ? config : { metadata: {}, items: [] }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const access = { server: url, caCertificate, tlsServerName: 'flotilla', user: 'admin', token: 'test' }
  writeFileSync(kubeconfig, renderKubeconfig(access))
  return { kubeconfig, writes, [Symbol.dispose]: () => server.close().closeAllConnections() }
}

test('a server older than 0.4.0 gets one message, and no write', async () => {
  using server = await startServer([])
  for (const line of COMMANDS) {
    const { stderr } = await runCommand(line.split(' '), server)
    assert.match(stderr, /^error: .*older than 0\.4\.0.*flotilla upgrade"\n$/, `${line}: ${stderr}`)
  }
  assert.equal(server.writes, [])
})

test('a server of 0.4.0 denies legacy clients, with a warning about its peers', async () => {
  using server = await startServer([CLIENT_CONFIG_PATH])
  const { stdout, stderr } = await runCommand(['legacy-clients', 'deny'], server)
  assert.is(stdout, 'legacy clients are denied\n')
  assert.match(stderr, 'too old to check its peers')
})

test.run()
