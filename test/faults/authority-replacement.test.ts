// deadline: 300 s
/** Rotates the CA of three servers with managed etcd under write load. No request may fail. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Lease } from '../../crds/index.ts'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import { startCommand } from '../support/clients/cli.ts'
import {
  crashServers,
  etcdPid,
  memberNotes,
  restartFromDataDir,
  startThreeServers,
} from '../support/etcd/managed-etcd.ts'
import { flotilla, type Product } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { until } from '../support/until.ts'

const test = suiteOf('CA rotation with three servers', { needs: ['etcd'] })
const step = scenario(test)
const CALLERS = 2
const IN = { namespace: 'kube-system' }
let servers: Product[]

test.before(async () => {
  servers = await startThreeServers()
})

test.after(() => crashServers(servers))

const authorityOf = ({ dataDir }: Product) => readFileSync(join(dataDir, 'pki/ca.crt'), 'utf8')
const authority = (verb: string) => flotilla(['authority', verb], { ...(servers[0] as Product), timeoutMs: 90_000 })
const pids = () => servers.map(({ dataDir }) => etcdPid(dataDir))

/** Repeatedly increments a Lease through one server. */
async function write(client: ApiClient, name: string, signal: AbortSignal): Promise<number> {
  await client.create(Lease, { metadata: { name, ...IN }, spec: { leaseTransitions: 0 } })
  for (let count = 1; ; count++) {
    if (signal.aborted) return count
    const body = { spec: { leaseTransitions: count } }
    await client.patch(Lease, name, { type: 'merge', body, ...IN })
  }
}

step('every etcd restarts twice between "replace" and "finish", and no write fails', async () => {
  const stop = new AbortController()
  const clients = servers.map(({ dataDir }) => connect({ kubeconfigPath: join(dataDir, 'controllers.kubeconfig') }))
  const writing = Promise.all(
    clients.flatMap((client, at) =>
      Array.from({ length: CALLERS }, (_, i) => write(client, `writer-${at}-${i}`, stop.signal)),
    ),
  )
  const [before, first] = [pids(), servers[0] as Product]
  const old = authorityOf(first)
  try {
    for (const verb of ['replace', 'finish']) {
      const failed = writing.then(() => Promise.reject(new Error('the writers ended')))
      const { code, stderr } = await Promise.race([authority(verb), failed])
      assert.is(code, 0, stderr)
    }
  } finally {
    stop.abort()
  }
  console.log(`${(await writing).reduce((sum, count) => sum + count, 0)} writes`)
  for (const client of clients) await client.close()
  assert.is(new Set(servers.map(authorityOf)).size, 1)
  assert.not.match(authorityOf(first), old)
  for (const [at, pid] of pids().entries()) assert.is.not(pid, before[at])
})

step('an offline server blocks the next rotation and catches up when it returns', async () => {
  const [, second, third] = servers as [Product, Product, Product]
  await third.admin.close()
  await third.process.crash()
  const replacing = authority('replace')
  await until(() => authorityOf(second).match(/BEGIN/g)?.length === 2, { what: 'the second server to trust both' })
  const { stderr } = await authority('finish')
  assert.match(stderr, /not all servers trust the new CA yet/)
  servers[2] = await restartFromDataDir(third.dataDir)
  for (const { code, stderr } of [await replacing, await authority('finish')]) assert.is(code, 0, stderr)
  assert.is(new Set(servers.map(authorityOf)).size, 1)
})

step('a lost server is named, and the rotation finishes after the printed remedy', async () => {
  const [first, second, third] = servers as [Product, Product, Product]
  const { name } = memberNotes(third.dataDir)
  const old = authorityOf(first)
  await crashServers([third])
  servers = [first, second]
  const rotating = startCommand(['ca', 'rotate'], first)
  try {
    const hint = /server (\S+) is unreachable, .* run "flotilla (.+)"/
    const [, named, remedy = ''] = await rotating.waitForOutput(hint, { timeoutMs: 60_000 })
    assert.is(named, name)
    for (const verb of ['status', 'finish']) assert.match((await authority(verb)).stderr, `"flotilla ${remedy}"`)
    const removal = await flotilla(remedy.split(' '), first)
    assert.is(removal.code, 0, removal.stderr)
    await rotating.waitForOutput(/now signs certificates/, { timeoutMs: 90_000 })
  } finally {
    await rotating.interrupt()
  }
  const { code, stderr } = await authority('finish')
  assert.is(code, 0, stderr)
  assert.is(authorityOf(first), authorityOf(second))
  assert.not.match(authorityOf(first), old)
})

test.run()
