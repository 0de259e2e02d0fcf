/** The rules of Services after the file system that holds nft has shut down. */
import { copyFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import type { Elements } from '../../../node-agent/network/listing.ts'
import { copyNftToMemory } from '../../../node-agent/network/nft.ts'
import { createTable } from '../../../node-agent/network/table.ts'
import { mountCuttableDisk } from '../../support/disks/loop-disk.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'

moveToOwnNetwork()

const test = suiteOf('nft on a failed disk', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'loop devices', 'xfs'] })
const RANGES = {
  own: '10.244.1.0/24',
  all: ['10.244.0.0/16'],
  isMasqueraded: true,
  isTunneled: true,
  services: { cidr: '10.96.0.0/16', dnsAddress: '10.96.0.53', exempt: [] },
}

function frontendAt(port: number): Elements {
  const key = `10.96.0.7 . tcp . ${port}`
  return new Map([[key, new Map([[`vip ${key}`, 'goto n1']])]])
}

test('the rules are still updated', async () => {
  const installed = String(commandPath('nft'))
  await using disk = await mountCuttableDisk()
  copyFileSync(installed, `${disk.directory}/nft`)
  const { PATH } = toolEnv
  const table = createTable()
  await table.syncRules(RANGES)
  await table.syncElements(() => frontendAt(80))
  await copyNftToMemory()

  await disk.cutPower(async () => {
    toolEnv.PATH = disk.directory
    try {
      assert.match(await runOrThrow('nft', ['--version']).catch(String), 'EIO')
      await table.syncElements(() => frontendAt(81))
    } finally {
      toolEnv.PATH = PATH
    }
  })

  const listing = await runOrThrow('nft', ['list map ip flotilla vip'])
  assert.match(listing, '10.96.0.7 . tcp . 81')
  assert.not.match(listing, '10.96.0.7 . tcp . 80')
})

test.run()
