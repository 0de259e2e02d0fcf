// extended, deadline: 280 s
/** Joins that fail or are abandoned, and members that are removed. */
import { readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { failedStart, joinServer, memberNotes, PORTS, startFirst } from '../../support/etcd/managed-etcd.ts'
import { flotilla, type Product } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suiteOf('managed etcd: membership', { needs: ['etcd'] })
const REMOVED = /was removed from the etcd cluster and no longer serves. To use it again/

async function roles(server: Product): Promise<string[]> {
  const { stdout } = await flotilla(['cluster', 'members', '-o', 'json'], server)
  return JSON.parse(stdout)
    .map(({ role }: { role: string }) => role)
    .toSorted()
}

/** Options for a join whose etcd runs `script` instead of starting. */
function joinWithBrokenEtcd(first: Product, script: string): string[] {
  const binary = join(tempDir(), 'etcd')
  writeFileSync(binary, `#!/bin/sh\n[ "$1" = --version ] && exec etcd --version\n${script}\n`, { mode: 0o755 })
  return ['--join', first.kubeconfig, '--etcd-binary', binary, ...PORTS]
}

test('a failed join removes its learner and its files', async () => {
  await using first = await startFirst()
  const dataDir = tempDir()
  assert.match(await failedStart(dataDir, joinWithBrokenEtcd(first, 'exit 3')), 'exited with 3')
  assert.equal(await roles(first), ['leader'])
  assert.equal(readdirSync(dataDir, { recursive: true }), ['etcd', 'etcd.socket'], 'only empty directories')
})

test('the learner of a server that was killed is reported, and does not block the next join', async () => {
  await using first = await startFirst()
  await failedStart(tempDir(), joinWithBrokenEtcd(first, 'kill -KILL $PPID'))
  assert.equal(await roles(first), ['leader', 'not started'])
  const isReported = async (): Promise<boolean> =>
    (await flotilla(['status'], first)).stdout.includes('has not finished joining')
  await until(isReported, { what: 'the problem', timeoutMs: 60_000 })
  await using _second = await joinServer(first.kubeconfig, { timeoutMs: 90_000 })
  assert.equal(await roles(first), ['leader', 'member'])
})

test('a member that is removed while it runs or while it is down stops, and can join again', async () => {
  await using first = await startFirst()
  await using running = await joinServer(first.kubeconfig)
  await using down = await joinServer(first.kubeconfig)
  const remove = async ({ dataDir }: Product, through: Product) => {
    const { code, stderr } = await flotilla(['cluster', 'remove', memberNotes(dataDir).name], through)
    assert.is(code, 0, stderr)
  }
  await down.stop()
  await remove(down, first)
  assert.match(await failedStart(down.dataDir, ['--join', first.kubeconfig]), REMOVED)

  await remove(running, running)
  assert.is((await within(30_000, running.process.exited, 'the exit of the removed server')).code, 78)
  await first.admin.create(ConfigMap, { metadata: { name: 'later' } }, { namespace: 'default' })

  renameSync(join(down.dataDir, 'etcd'), join(down.dataDir, 'etcd.old'))
  await using again = await joinServer(first.kubeconfig, { dataDir: down.dataDir })
  await again.admin.get(ConfigMap, 'later', { namespace: 'default' })
  await Promise.all([first.stop(), again.stop()])
  assert.match(await failedStart(running.dataDir), REMOVED, 'without another member to report it')
})

test.run()
