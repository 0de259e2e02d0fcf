/** Servers write to the Secret of a CA rotation while `flotilla ca finish` updates it. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { finishCaRotation } from '../../../bin/cli/access/authority.ts'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import type { Session } from '../../../bin/cli/client/session.ts'
import { Secret } from '../../../crds/index.ts'
import { CA_ROTATION_NAMESPACE, CA_ROTATION_SECRET } from '../../../lib/domain/access/ca-rotation.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'

const test = suite('CA rotation with concurrent writes')

test('"finish" succeeds if the Secret changes between its read and its update', async () => {
  await using server = await startProduct(['server'])
  const replaced = await flotilla(['authority', 'replace'], server)
  assert.is(replaced.code, 0, replaced.stderr)
  const api = openApi({ kubeconfig: server.kubeconfig }, {})
  let updates = 0
  const request: Api['request'] = async (method, ...rest) => {
    if (method === 'PUT' && ++updates === 1) {
      const body = { metadata: { annotations: { changed: 'meanwhile' } } }
      await server.admin.patch(Secret, CA_ROTATION_SECRET, { type: 'merge', body, namespace: CA_ROTATION_NAMESPACE })
    }
    return api.request(method, ...rest)
  }
  const lines: string[] = []
  const out = { line: async (text: string) => void lines.push(text), note: () => undefined }
  const session = { api: { request }, out, signal: new AbortController().signal } as unknown as Session
  await finishCaRotation(session, {}).finally(() => api.close())
  assert.ok(updates > 1, 'the first update did not conflict')
  assert.equal(lines, ['the old CA is no longer trusted'])
  assert.is((await flotilla(['authority', 'status'], server)).stdout, 'no CA rotation is in progress\n')
})

test.run()
