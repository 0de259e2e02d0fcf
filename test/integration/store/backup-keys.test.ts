// deadline: 120 s
/** `backup --with-pki` includes only keys that belong to the fleet being backed up. */
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('backup with keys')

async function backup(...args: string[]) {
  const directory = tempDir()
  const result = await flotilla(['backup', join(directory, 'b'), '--with-pki', ...args], { kubeconfig: '/nowhere' })
  assert.equal(readdirSync(directory), result.code === 0 ? ['b'] : [])
  return result
}

test("a backup refuses another fleet's keys, both from a running server and from a stopped one", async () => {
  const [dataDir, foreign, copy] = [tempDir(), tempDir(), tempDir()]
  await openPki(foreign)
  {
    await using api = await startTestServer({ store: 'embedded', dataDir })
    const published = '/api/v1/namespaces/kube-system/configmaps/kube-root-ca.crt'
    await until(async () => (await api.request('GET', published)).code === 200, { what: 'the CA is published' })
    const server = ['--kubeconfig', api.kubeconfigPath]
    assert.match((await backup(...server, '--data-dir', foreign)).stderr, `${foreign}/pki belong to another fleet`)
    cpSync(join(dataDir, 'pki'), join(copy, 'pki'), { recursive: true })
    assert.is((await backup(...server, '--data-dir', copy)).code, 0)
  }
  rmSync(join(dataDir, 'kubeconfig'))
  cpSync(join(foreign, 'pki'), join(dataDir, 'pki'), { recursive: true })
  const offline = await backup('--data-dir', dataDir, '--keys', join(copy, 'pki/ca.key'))
  assert.match(offline.stderr, 'belong to another fleet')
})

test.run()
