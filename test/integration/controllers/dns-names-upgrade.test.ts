// extended, deadline: 120 s
/** The dns-name controllers of 0.5.0 and of this release take turns in a Cloudflare zone. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { syncName } from '../../../controllers/dns-names/sync.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { extractCommit } from '../../support/builds/commit-tree.ts'
import { addressOf, beforeUpgrade } from '../../support/objects/proxy-machines.ts'
import { RELEASE_COMMITS, suiteOf } from '../../support/requirements.ts'
import { startCloudflare, TOKEN } from '../acme/cloudflare.ts'
import { HOST, machinesOf, startName } from './dns-sync.ts'

const test = suiteOf('DNS names of 0.5.0', { needs: ['git history'] })

test('either release withdraws a dead address from a full zone, and the records survive a downgrade', async () => {
  const tree = await extractCommit(RELEASE_COMMITS['0.5.0'])
  const legacy: { syncName: typeof syncName } = await import(join(tree, 'controllers/dns-names/sync.ts'))
  const cloudflare = await startCloudflare(HOST)
  using _ = { [Symbol.dispose]: cloudflare.stop }
  await using name = await startName('cloudflare', cloudflare.url, TOKEN)
  const expectSync = async (machines: Machine[], leader: typeof syncName | undefined, addresses: number[]) => {
    const { reason, message } = await name.sync(machines, leader)
    const records = [...cloudflare.records.values()]
    const published = records.flatMap(({ type, content }) => (type === 'A' ? content : [])).sort()
    assert.equal([reason, published], ['Published', addresses.map(addressOf)], message)
    cloudflare.state.quota = records.length
    return records.length - published.length
  }
  const mixed = (healthy: number[], failed: number[]): Machine[] =>
    machinesOf(healthy, failed).map((machine, index) => (index === 0 ? machine : beforeUpgrade(machine)))

  assert.is(await expectSync(mixed([1, 2, 3, 4, 5], []), legacy.syncName, [1, 2, 3, 4, 5]), 6)
  assert.is(await expectSync(mixed([1, 2, 3, 4], [5]), undefined, [1, 2, 3, 4]), 5)
  assert.is(await expectSync(mixed([1, 2, 3], [4, 5]), legacy.syncName, [1, 2, 3]), 4)
  assert.is(await expectSync(machinesOf([1, 2, 3]), undefined, [1, 2, 3]), 2)

  cloudflare.state.quota = 200
  assert.is(await expectSync(mixed([1, 2], [3]), legacy.syncName, [1, 2]), 3)
})

test.run()
