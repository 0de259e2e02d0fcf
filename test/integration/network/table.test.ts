/** The cache of the nftables table, against the real nft. */
import { execSync } from 'node:child_process'
import { setImmediate } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { createTable } from '../../../node-agent/network/table.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'

moveToOwnNetwork()

const test = suiteOf('the cached nftables table', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables'] })
const RANGES = {
  own: '10.244.1.0/24',
  all: ['10.244.0.0/16'],
  isMasqueraded: true,
  isTunneled: true,
  services: { cidr: '10.96.0.0/16', dnsAddress: '10.96.0.53', exempt: [] },
}
const shell = (script: string) => execSync(script, { encoding: 'utf8', timeout: 30_000 })

test('a rule that is deleted while the table is being read for a Service is repaired', async () => {
  const table = createTable()
  await table.syncRules(RANGES)
  const intact = shell('nft list chain ip flotilla post')
  table.onMonitorLine(undefined) // drops the cache

  const syncing = table.syncElements((elements) => elements)
  await setImmediate()
  // The event loop is blocked, so nft has read the rules and begun to print them when they are deleted.
  shell(`while grep -qsx 'wchar: 0' /proc/$(pgrep --parent ${process.pid} --exact nft)/io; do sleep 0.05; done`)
  shell('nft flush chain ip flotilla post')
  table.onMonitorLine('delete rule ip flotilla post handle 9')
  table.onMonitorLine('# new generation 4 by process 2 (nft)')
  await syncing

  await table.syncRules(RANGES)
  assert.is(shell('nft list chain ip flotilla post'), intact)
})

test.run()
