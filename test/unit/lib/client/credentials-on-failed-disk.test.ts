import { rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createCredentials } from '../../../../lib/client/credentials.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('credentials on a failed disk')

test('the last credentials are used while their files fail with EIO, also for new connections', async () => {
  const caFile = join(tempDir(), 'ca.crt')
  writeFileSync(caFile, '')
  const kubeconfig = new KubeConfig()
  const cluster = { name: 'fleet', server: 'https://fleet.invalid', caFile, skipTLSVerify: false }
  kubeconfig.loadFromClusterAndUser(cluster, { name: 'agent', token: 'secret' })
  const credentials = createCredentials({ kubeconfig })
  const before = await credentials.access()

  rmSync(caFile)
  // Reading it fails with EIO, because address 0 is not mapped.
  symlinkSync('/proc/self/mem', caFile)
  credentials.invalidate()
  assert.is((await credentials.access()).dispatcher, before.dispatcher)
  credentials.reconnect()
  const after = await credentials.access()
  assert.is.not(after.dispatcher, before.dispatcher)
  assert.equal(after.headers, before.headers)
  await credentials.close()
})

test.run()
