/** Which directories the discard of a Unit's state deletes. */
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../crds/unit/unit.ts'
import { STATE_ROOT } from '../../../lib/domain/backups/state-directories.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { createEntry, type Inventory, recordAs } from '../../../node-agent/state-copies/inventory.ts'
import { openLedger } from '../../../node-agent/state-copies/ledger.ts'
import { identify, locate } from '../../../node-agent/state-copies/locate.ts'
import { createStateLocks } from '../../../node-agent/state-copies/locks.ts'
import { buildReport, mayShare } from '../../../node-agent/state-copies/plan.ts'
import { removeCopy } from '../../../node-agent/state-copies/remove.ts'

const test = suite('removal of unit state')
const log = pino({ level: 'silent' })
let root: string
let inventory: Inventory

test.before.each(async () => {
  root = await mkdtemp(join(tmpdir(), 'flotilla-state-'))
  const ledger = await openLedger(root)
  inventory = { ledger, users: new Map(), log, ...createStateLocks() } as unknown as Inventory
})
test.after.each(() => rm(root, { recursive: true }))

test('a discard forgets an unconfirmed directory, and deletes a confirmed one', async () => {
  const path = join(root, 'db')
  await mkdir(join(path, 'rows'), { recursive: true })
  for (const isUnconfirmed of [true, false]) {
    const entry = createEntry('db', [{ ...(await identify(relative(STATE_ROOT, path), path)), isUnconfirmed }])
    await inventory.ledger.put(entry)
    assert.equal(buildReport(await locate(entry), false, true).unconfirmedPaths, isUnconfirmed ? [path] : undefined)
    const record = { metadata: { name: entry.name }, spec: { owner: { name: 'db' }, discard: 'Force' } } as Copy
    await removeCopy(record, 'Named', inventory)
    assert.equal(inventory.ledger.list(), [])
    assert.is(existsSync(join(path, 'rows')), isUnconfirmed)
  }
})

test('only its use by the unit confirms a directory that was found by name', async () => {
  const content = '[Service]\nStateDirectory=flotilla-test-found\n'
  const unit = { metadata: { name: 'db.service' }, spec: { content } } as Unit
  const found = await recordAs(undefined, unit, inventory, { evidence: 'Name' })
  const existing = { ...found, directories: found.directories.map((directory) => ({ ...directory, id: 'born 1' })) }
  const moved = await recordAs(existing, unit, inventory)
  assert.ok(moved.directories[0]?.isUnconfirmed)
  const used = await recordAs(moved, unit, inventory, { evidence: 'Use' })
  assert.not.ok(used.directories[0]?.isUnconfirmed)
})

test('a hung directory holds up only the discards that may share it', () => {
  const copy = { entry: createEntry('db', [{ name: 'db' }]), paths: ['/var/lib/db'], displaced: [] }
  const holdsUp = (name: string, mountPoint?: string): boolean => mayShare({ name, mountPoint }, copy, ['/', '/mnt'])
  assert.not.ok(holdsUp('web', '/mnt'))
  assert.ok(holdsUp('db/wal', '/mnt'))
  assert.ok(holdsUp('web', '/'))
  assert.ok(holdsUp('web'))
})

test.run()
