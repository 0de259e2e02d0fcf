/** A server that fails after it has started its etcd, as on a full disk, must exit so that systemd restarts it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { isRunning } from '../../support/etcd/managed-etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('managed etcd: failed starts', { needs: ['etcd'] })

test('a server that cannot save its member file stops its etcd and exits', async () => {
  const [dataDir, tools] = [tempDir(), tempDir()]
  const [memberFile, binary, pidFile] = [join(dataDir, 'etcd-member.json'), join(tools, 'etcd'), join(tools, 'pid')]
  const block = `[ "$1" = --version ] || { rm "${memberFile}"; mkdir "${memberFile}"; echo $$ >"${pidFile}"; }`
  writeFileSync(binary, `#!/bin/sh\n${block}\nexec etcd "$@"\n`, { mode: 0o755 })
  const ports = ['--listen', '--etcd-listen-client', '--etcd-listen-peer'].flatMap((flag) => [flag, '127.0.0.1:0'])
  const args = ['server', '--store', 'etcd', '--cluster-init', '--data-dir', dataDir, '--etcd-binary', binary, ...ports]
  const { code, stderr } = await runProcess([process.execPath, BUNDLE, ...args], { timeoutMs: 60_000 })
  assert.is(code, 1, stderr)
  assert.match(stderr, /etcd-member\.json/)
  assert.not.ok(isRunning(Number(readFileSync(pidFile, 'utf8'))))
})

test('a failed daemon exits even if a handle is still open', async () => {
  const leak = ['--import', 'data:text/javascript,setInterval(() => {}, 1000)']
  const args = ['controllers', '--kubeconfig', join(tempDir(), 'missing')]
  const { code, stderr } = await runProcess([process.execPath, ...leak, BUNDLE, ...args], { timeoutMs: 60_000 })
  assert.is(code, 1, stderr)
  assert.match(stderr, /missing/)
})

test('a stopped server exits even if a handle is still open', async () => {
  const program = [process.execPath, '--import', 'data:text/javascript,setInterval(() => {}, 1000)', BUNDLE]
  const server = await startProduct(['server'], { program })
  assert.is((await server.stop('SIGTERM')).code, 0)
})

test.run()
