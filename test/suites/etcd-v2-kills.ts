/** kill -9 of a server on the embedded store, in the middle of many writes through its etcd v2 API. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Product, startProduct } from '../support/processes/product.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const WRITERS = 32
const WRITTEN_BEFORE_KILL = 400

interface Written {
  readonly index: number
  readonly value: string
}

/** The acknowledged writes, by key. */
type Acknowledged = Map<string, Written>

interface TestResponse {
  readonly node?: { readonly modifiedIndex: number; readonly value?: string; readonly nodes?: readonly Listed[] }
}

interface Listed {
  readonly key: string
  readonly value: string
  readonly modifiedIndex: number
}

export function etcdV2KillsSuite(name: string, rounds: number): void {
  const test = suite(name)
  test(`${rounds} kills lose no acknowledged write and reuse no index`, async () => {
    const dataDir = tempDir()
    const acknowledged: Acknowledged = new Map()
    const indices = new Set<number>()
    let host = '127.0.0.1:0'
    for (let round = 0; round < rounds; round += 1) {
      const server = await startProduct(['server', '--legacy-listen', host], { dataDir })
      host = new URL(server.endpoints.etcdV2 ?? '').host
      await checkAll(host, acknowledged)
      await writeUntilKilled(server, { host, round, acknowledged, indices })
    }
    const server = await startProduct(['server', '--legacy-listen', host], { dataDir })
    await checkAll(host, acknowledged)
    const { node } = await put(host, 'last', 'x')
    assert.ok((node?.modifiedIndex ?? 0) > Math.max(...indices), 'the index goes on behind everything acknowledged')
    await server.stop()
  })
  test.run()
}

async function put(host: string, key: string, value: string): Promise<TestResponse> {
  const body = new URLSearchParams({ value })
  const response = await fetch(`http://${host}/v2/keys/kill/${key}`, { method: 'PUT', body })
  assert.ok(response.ok)
  return (await response.json()) as TestResponse
}

async function checkAll(host: string, acknowledged: Acknowledged): Promise<void> {
  const response = await fetch(`http://${host}/v2/keys/kill`)
  const { node } = (await response.json()) as TestResponse
  const listed = new Map((node?.nodes ?? []).map((each) => [each.key, each]))
  for (const [key, { index, value }] of acknowledged) {
    const found = listed.get(`/kill/${key}`)
    assert.ok(found, `${key} was acknowledged at ${index}`)
    // A write that was in flight when the server died may have been applied later.
    if (found.value !== value) assert.ok(found.modifiedIndex > index, `${key} went back from ${index}`)
    else assert.is(found.modifiedIndex, index)
  }
}

interface Round {
  readonly host: string
  readonly round: number
  readonly acknowledged: Acknowledged
  readonly indices: Set<number>
}

async function writeUntilKilled(server: Product, { host, round, acknowledged, indices }: Round): Promise<void> {
  let count = 0
  const write = async (writer: number) => {
    for (let i = 0; ; i += 1) {
      const [key, value] = [`${writer}-${i % 50}`, `${round}-${i}`]
      const response = await put(host, key, value).catch(() => undefined)
      const index = response?.node?.modifiedIndex
      if (index === undefined) return
      assert.not(indices.has(index), `index ${index} twice`)
      indices.add(index)
      acknowledged.set(key, { index, value })
      count += 1
    }
  }
  const writing = Promise.all(Array.from({ length: WRITERS }, (_, writer) => write(writer)))
  await until(() => count >= WRITTEN_BEFORE_KILL, { what: 'writes to be acknowledged' })
  await server.admin.close()
  await server.process.crash()
  await writing
}
