/** Finding the cloud-config, and detecting drift after it is applied. */
import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { cloudConfigWatch, fingerprint, writeRecord } from '../../../../node-agent/cloud-config/record.ts'
import {
  fetchSource,
  findSource,
  SourceUnavailableError,
  urlFromKernelCommandLine,
} from '../../../../node-agent/cloud-config/sources.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('sources of cloud-configs')
const { signal } = new AbortController()

function treeOf(files: Readonly<Record<string, string>>): string {
  const root = tempDir()
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

test('a config drive takes precedence over the local file and provides metadata', async () => {
  const own = { 'etc/flotilla/cloud-config.yaml': 'own' }
  assert.is(await findSource(treeOf({}), signal), undefined)
  assert.is((await findSource(treeOf(own), signal))?.bytes.toString(), 'own')
  const drive = 'media/configdrive/openstack/latest'
  const metadata = '{"hostname": "m7", "public_keys": {"a": "K1\\n"}}'
  const found = await findSource(
    treeOf({ ...own, [`${drive}/user_data`]: 'drive', [`${drive}/meta_data.json`]: metadata }),
    signal,
  )
  assert.is(found?.bytes.toString(), 'drive')
  assert.equal(found?.metadata, { hostname: 'm7', keys: ['K1'] })
})

test('the last URL on the kernel command line wins', () => {
  assert.is(
    urlFromKernelCommandLine('ro cloud-config-url=http://a/1 cloud_config_url=http://b/2?x=y quiet\n'),
    'http://b/2?x=y',
  )
  assert.is(urlFromKernelCommandLine('ro quiet'), undefined)
})

test('an unavailable URL is retryable, and a rejected one is not', async () => {
  let code = 200
  const server = createServer((_request, response) => {
    response.statusCode = code
    response.end('#cloud-config\n')
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/user-data`
  const failure = () => fetchSource(url, signal).catch((error: unknown) => error)
  try {
    assert.is((await fetchSource(url, signal)).bytes.toString(), '#cloud-config\n')
    code = 503
    assert.ok((await failure()) instanceof SourceUnavailableError)
    code = 404
    assert.not.ok((await failure()) instanceof SourceUnavailableError)
  } finally {
    await new Promise((resolve) => server.close(resolve))
  }
  assert.ok((await failure()) instanceof SourceUnavailableError)
})

test('drift is reported only after a cloud-config was applied', async () => {
  const root = treeOf({ 'etc/a': 'a', 'etc/b': 'b', 'etc/c': 'c', 'etc/d': 'd' })
  for (const name of 'abcd') chmodSync(join(root, 'etc', name), 0o644)
  const check = cloudConfigWatch(root, { root, hostName: () => 'm1' })
  assert.is(await check(), undefined)
  const files = Object.fromEntries([...'abcd'].map((name) => [`/etc/${name}`, fingerprint(Buffer.from(name), 0o644)]))
  const record = { source: '-', sha256: '0', appliedAt: '2026-01-01T00:00:00Z', bootID: 'b', hostname: 'm1', files }
  await writeRecord(root, record)
  assert.equal((await check())?.drifted, [])
  writeFileSync(join(root, 'etc/a'), 'other')
  chmodSync(join(root, 'etc/b'), 0o600)
  rmSync(join(root, 'etc/c'))
  assert.equal((await check())?.drifted, ['/etc/a was changed', '/etc/b was changed', '/etc/c is gone'])
})

test.run()
