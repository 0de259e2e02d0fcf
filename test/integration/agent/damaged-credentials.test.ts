/** An agent whose certificate file was emptied or overwritten, as by a power cut or a bad disk. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('damaged credentials of an agent')
const USER = 'machine:m1'

test('the agent names a damaged certificate and the remedy', async () => {
  await using server = await startTestServer()
  const directory = tempDir()
  const write = (name: string, content: string): string => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }
  const { key } = await server.pki.issueClient({ commonName: USER, organizations: [MACHINES_GROUP] })
  const cluster = { server: server.url, 'certificate-authority': write('ca.crt', server.pki.caCertificate) }
  for (const content of ['', '\0'.repeat(700)]) {
    const user = { 'client-certificate': write('machine.crt', content), 'client-key': write('machine.key', key) }
    const config = {
      clusters: [{ name: 'fleet', cluster }],
      users: [{ name: USER, user }],
      contexts: [{ name: 'fleet', context: { cluster: 'fleet', user: USER } }],
      'current-context': 'fleet',
    }
    const kubeconfig = write('kubeconfig', JSON.stringify(config))
    const args = ['agent', '--kubeconfig', kubeconfig, '--data-dir', tempDir()]
    const { code, stderr } = await flotilla(args, { kubeconfig })
    assert.is(code, 1)
    assert.match(stderr, /machine\.crt is damaged: repeat "flotilla machine add HOST"/)
  }
})

test.run()
