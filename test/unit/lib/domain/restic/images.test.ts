import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildCatalog } from '../../../../../controllers/backups/repository/catalog.ts'
import { encodeImageList, findExpiredImages, findImageSnapshot } from '../../../../../lib/domain/restic/images.ts'
import type { Snapshot, SnapshotTags } from '../../../../../lib/domain/restic/snapshots.ts'

const test = suite('snapshots of loaded images')
const ID = `sha256:${'a'.repeat(64)}`
const NONE = encodeImageList([])

function snapshot(timeMs: number, tags: SnapshotTags): Snapshot {
  return { id: String(timeMs), timeMs, hostname: 'server', paths: [], ...tags }
}

const IMAGE = snapshot(2_000, { image: ID, imageSince: new Date(1_000).toISOString() })
const LATEST = snapshot(9_000, { images: NONE })

function isExpired(servers: readonly Snapshot[], loadedIds: readonly string[] = []): boolean {
  return findExpiredImages([IMAGE], servers, new Set(loadedIds)).length > 0
}

test('an image is kept while the fleet or a backup of its server has its record', () => {
  assert.ok(isExpired([LATEST]))
  assert.not.ok(isExpired([LATEST], [ID]))
  assert.not.ok(isExpired([LATEST, snapshot(1_500, { images: 'bbbbbbbbbbbb.aaaaaaaaaaaa' })]))
})

test('an image is kept until a later backup of the server exists', () => {
  assert.not.ok(isExpired([snapshot(500, { images: NONE })]))
})

test('a backup of release 0.4.0 keeps the images that were loaded before it', () => {
  assert.not.ok(isExpired([LATEST, snapshot(1_500, {})]))
  assert.ok(isExpired([LATEST, snapshot(500, {})]))
})

test('a snapshot that has lost data in a repair is not a backup', () => {
  assert.is(findImageSnapshot([{ ...IMAGE, isRewritten: true }], ID), undefined)
})

test('without the tags that release 0.4.0 ignores, an image is neither a backup nor a leftover', () => {
  const catalog = buildCatalog([snapshot(0, {})], { records: [], hasSource: () => false }, Date.now())
  assert.equal(Object.values(catalog).flat(), [])
})

test.run()
