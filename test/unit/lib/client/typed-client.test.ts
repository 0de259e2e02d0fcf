import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Secret } from '../../../../crds/kubernetes/index.ts'
import { typedClient } from '../../../../lib/client/typed-client.ts'

const test = suite('typed client of a command')

test("a call uses the command's connection and returns the response's object", async () => {
  const secret = { metadata: { name: 'key', namespace: 'shop' } }
  const requests: string[] = []
  const client = typedClient({
    request: async (method, path) => {
      requests.push(`${method} ${path}`)
      return { code: 200, value: secret, warnings: [] }
    },
  })
  assert.is(await client.get(Secret, 'key', { namespace: 'shop' }), secret)
  assert.equal(requests, ['GET /api/v1/namespaces/shop/secrets/key'])
})

test.run()
