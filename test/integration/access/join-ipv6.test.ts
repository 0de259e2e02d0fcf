import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { NAMESPACE_REQUIREMENTS, runInOwnNamespaces } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('joining under unusual conditions', { needs: NAMESPACE_REQUIREMENTS })
const TIMEOUT_MS = 90_000

test('a host joins over IPv6 only, and after a full disk is freed', async () => {
  const { code, stderr } = await runInOwnNamespaces(join(import.meta.dirname, 'join-ipv6.ts'), [], TIMEOUT_MS)
  assert.is(code, 0, stderr)
})

test.run()
