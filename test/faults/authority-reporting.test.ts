// deadline: 300 s
/** With several servers, the `flotilla ca` commands report only the progress that they have observed. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Secret } from '../../crds/index.ts'
import { CA_ROTATION_NAMESPACE, CA_ROTATION_SECRET, readCaRotation } from '../../lib/domain/access/ca-rotation.ts'
import { crashServers, startThreeServers } from '../support/etcd/managed-etcd.ts'
import type { Finished } from '../support/processes/process.ts'
import { flotilla, type Product } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until, untilMatches } from '../support/until.ts'

const test = suiteOf('reported progress of a CA rotation', { needs: ['etcd'] })
const step = scenario(test)
const oldKubeconfig = join(tempDir(), 'kubeconfig')
let servers: [Product, Product, Product]
let finishing: Promise<Finished>

test.before(async () => {
  servers = await startThreeServers()
  copyFileSync(servers[0].kubeconfig, oldKubeconfig)
})

test.after(() => crashServers(servers))

const authority = (verb: string, kubeconfig = servers[0].kubeconfig) =>
  flotilla(['authority', verb], { kubeconfig, timeoutMs: 90_000 })
const readRotation = async () =>
  readCaRotation(await servers[0].admin.get(Secret, CA_ROTATION_SECRET, { namespace: CA_ROTATION_NAMESPACE }))

step('"replace" returns only when every server signs with the new CA', async () => {
  const { code, stderr } = await authority('replace')
  assert.is(code, 0, stderr)
  assert.equal(Object.values((await readRotation()).servers), ['signing', 'signing', 'signing'])
})

step('"replace" fails while the previous rotation is finishing', async () => {
  const { pid } = servers[2].process
  process.kill(pid, 'SIGSTOP')
  try {
    finishing = authority('finish', oldKubeconfig)
    await until(async () => (await readRotation()).stage === 'serving', { what: '"finish" to advance the rotation' })
    const { code, stdout, stderr } = await authority('replace')
    assert.equal({ code, stdout }, { code: 1, stdout: '' })
    assert.match(stderr, 'the previous CA rotation is still finishing')
  } finally {
    process.kill(pid, 'SIGCONT')
  }
})

step('"finish" does not report completion when its kubeconfig is rejected, and the rotation continues', async () => {
  const { code, stdout, stderr } = await finishing
  assert.equal({ code, stdout }, { code: 0, stdout: 'the servers are dropping the old CA\n' })
  assert.match(stderr, 'flotilla ca status')
  await untilMatches(async () => (await authority('status')).stdout, /^no CA rotation/, { timeoutMs: 20_000 })
})

test.run()
