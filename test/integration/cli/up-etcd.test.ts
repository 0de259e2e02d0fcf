import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/index.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('up --store etcd', { needs: ['etcd'] })
const UP = ['up', '--machines', '0', '--store', 'etcd']

test('keeps its objects in etcd across a restart', async () => {
  const dataDir = tempDir()
  const readNamespaceUid = async () => {
    await using product = await startProduct(UP, { dataDir })
    const namespace = await product.admin.get(Namespace, 'default')
    return namespace?.metadata.uid
  }
  const uid = await readNamespaceUid()
  assert.ok(uid)
  assert.is(await readNamespaceUid(), uid)
  assert.not.ok(existsSync(join(dataDir, 'store')))
})

test('refuses the data directory of an embedded fleet', async () => {
  const dataDir = tempDir()
  mkdirSync(join(dataDir, 'store'))
  const { code, stderr } = await flotilla([...UP, '--data-dir', dataDir], { kubeconfig: '/dev/null' })
  assert.is(code, 1)
  assert.match(stderr, 'holds a fleet on the embedded store')
  assert.not.ok(existsSync(join(dataDir, 'etcd-member.json')))
})

test.run()
