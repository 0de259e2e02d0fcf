// deadline: 240 s
/** The process that runs a Rollout dies after each of its writes, before it sees the response. Another one continues. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { executeRollout } from '../../../controllers/rollouts/execute.ts'
import { ConfigMap, Deployment, Namespace, Rollout, Service } from '../../../crds/index.ts'
import { mapConcurrentlyInOrder } from '../../../lib/async/concurrently.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { config, core, workload } from '../cli/atomic-manifests.ts'

const test = suite('a Rollout whose controller crashes')
const events = { record: () => {} }
const NEVER = new AbortController().signal
const OLD = { kept: { version: 'old' } }
const NEW = { added: { version: 'new' }, kept: { version: 'new' }, late: { version: 'new' } }
let server: TestServer

test.before(async () => {
  server = await startTestServer()
})
test.after(() => server[Symbol.asyncDispose]())

/** Returns the number of writes. With a limit of 0, the process does not die. */
async function executeUntilWrite(rollout: Rollout, limit: number): Promise<number> {
  const { admin } = server
  const death = new AbortController()
  const inFlight: Promise<unknown>[] = []
  let writes = 0
  const write = async <T>(send: () => Promise<T>): Promise<T> => {
    death.signal.throwIfAborted()
    const request = send()
    inFlight.push(request)
    const response = await request
    if (++writes === limit) death.abort(new Error('crashed'))
    death.signal.throwIfAborted()
    return response
  }
  const client: ApiClient = {
    ...admin,
    patch: (...call) => write(() => admin.patch(...call)),
    impersonate: (name) => {
      const user = admin.impersonate(name)
      const request: typeof user.request = (method, path, options) => {
        const isWrite = method !== 'GET' && path.includes('/namespaces/') && !options?.query?.dryRun
        return isWrite ? write(() => user.request(method, path, options)) : user.request(method, path, options)
      }
      return { ...user, request }
    },
  }
  await executeRollout(rollout.metadata, { client, events, interrupted: NEVER, signal: death.signal }).catch(
    (error) => {
      if (!death.signal.aborted) throw error
    },
  )
  await Promise.allSettled(inFlight)
  return writes
}

async function createRelease(namespace: string, isGood: boolean): Promise<Rollout> {
  const { admin } = server
  await admin.create(Namespace, { metadata: { name: namespace } })
  await admin.create(ConfigMap, { metadata: { name: 'kept' }, data: OLD.kept }, { namespace })
  // The server assigns its address, so the stored Service differs from that of the dry run.
  const service = core('Service', 'web', { spec: { ports: [{ port: 80 }] } })
  // Without controllers, a Deployment never becomes healthy.
  const broken = [service, workload('Deployment', 'web')]
  const steps = [
    { name: 'first', apply: [config('kept', NEW.kept), config('added', NEW.added)] },
    { name: 'second', apply: [config('late', NEW.late), ...(isGood ? [] : broken)] },
  ]
  const spec = { steps, minReady: '0', timeout: isGood ? '1m' : '1s' }
  return await admin.create(Rollout, { metadata: { name: 'release' }, spec }, { namespace })
}

async function readResult(namespace: string) {
  const { admin } = server
  const maps = (await admin.list(ConfigMap, { namespace })).items.filter(({ data }) => data?.version)
  const others = [await admin.list(Service, { namespace }), await admin.list(Deployment, { namespace })]
  return {
    phase: (await admin.get(Rollout, 'release', { namespace })).status?.phase,
    values: Object.fromEntries(maps.map(({ metadata, data }) => [metadata.name, data])),
    others: others.flatMap(({ items }) => items.map(({ metadata }) => metadata.name)),
  }
}

for (const [name, isGood, isCanceled, expected] of [
  ['good', true, false, ['Succeeded']],
  ['bad', false, false, ['Reverted']],
  ['canceled', false, true, ['Reverted', 'Rejected']],
] as const)
  test(`a ${name} release ends wholly on the ${isGood ? 'new' : 'old'} version`, async () => {
    const total = await executeUntilWrite(await createRelease(name, isGood), 0)
    assert.ok(total > 8, `only ${total} writes`)
    const crashAfter = async (limit: number): Promise<void> => {
      const namespace = `${name}-${limit}`
      const rollout = await createRelease(namespace, isGood)
      await executeUntilWrite(rollout, limit)
      const interrupted = isCanceled ? AbortSignal.abort(new Error('interrupted')) : NEVER
      const signal = new AbortController().signal
      await executeRollout(rollout.metadata, { client: server.admin, events, interrupted, signal })
      const { phase, ...objects } = await readResult(namespace)
      assert.equal(objects, { values: isGood ? NEW : OLD, others: [] }, `after write ${limit}: ${phase}`)
      assert.match(phase ?? '', new RegExp(`^(${expected.join('|')})$`), `after write ${limit}: ${phase}`)
    }
    const limits = Array.from({ length: total }, (_, index) => index + 1)
    await mapConcurrentlyInOrder(limits, 12, crashAfter, async () => {})
  })

type RequestFilter = (...request: Parameters<ApiClient['request']>) => boolean

/** The server handles the selected requests, but their responses do not arrive. */
async function executeLosingResponses(rollout: Rollout, isLost: RequestFilter): Promise<void> {
  const { admin } = server
  const impersonate: ApiClient['impersonate'] = (name) => {
    const user = admin.impersonate(name)
    const request: typeof user.request = async (method, path, options) => {
      if (!isLost(method, path, options)) return await user.request(method, path, options)
      await user.request(method, path, options).catch(() => {})
      throw new Error('ECONNRESET')
    }
    return { ...user, request }
  }
  await executeRollout(rollout.metadata, {
    client: { ...admin, impersonate },
    events,
    interrupted: NEVER,
    signal: NEVER,
  })
}

test('a good release survives the loss of a response', async () => {
  let creations = 0
  await executeLosingResponses(await createRelease('lost', true), (method, path, options) => {
    const isCreation = method === 'POST' && path.endsWith('/configmaps') && !options?.query?.dryRun
    return isCreation && ++creations === 1
  })
  assert.is(creations, 2)
  assert.equal(await readResult('lost'), { phase: 'Succeeded', values: NEW, others: [] })
})

test('a request that never gets a response ends the Rollout', async () => {
  await executeLosingResponses(await createRelease('silent', true), (_method, path) =>
    path.endsWith('/configmaps/late'),
  )
  assert.equal(await readResult('silent'), { phase: 'Rejected', values: OLD, others: [] })
})

test.run()
