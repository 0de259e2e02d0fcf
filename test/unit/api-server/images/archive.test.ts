import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkArchive } from '../../../../api-server/images/archive.ts'
import { IMAGE_OWNER_LABEL } from '../../../../crds/image/loaded-image.ts'
import { readTar } from '../../../../lib/domain/images/tar.ts'
import { packFiles } from '../../../support/pods/image-archive.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite("checking the archive of a namespace's image")
const LIMITS = { namespace: 'shop', imageBytes: 1_000_000, totalBytes: 2_000_000 }
const NAME = 'flotilla.invalid/shop/web:1'
const LAYER = packFiles({ release: Buffer.from('1') })
const CHUNK_BYTES = 300

function digest(content: Buffer): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`
}

function* split(bytes: Buffer): Generator<Buffer> {
  for (let offset = 0; offset < bytes.length; offset += CHUNK_BYTES) yield bytes.subarray(offset, offset + CHUNK_BYTES)
}

/** Returns the files that a machine would receive for an image whose configuration names `layers`. */
async function check(layers: Buffer[], files: Record<string, Buffer>, more = {}): Promise<Map<string, string>> {
  const rootfs = { type: 'layers', diff_ids: layers.map(digest) }
  const config = Buffer.from(JSON.stringify({ architecture: 'amd64', os: 'linux', rootfs, ...more }))
  const request = { architecture: 'amd64', images: [{ id: digest(config), references: [NAME] }], keep: [] }
  const written: Buffer[] = []
  const input = Readable.from(split(packFiles({ ...files, config })))
  const { trailer } = await checkArchive(input, request, LIMITS, async (chunk) => void written.push(chunk))
  const received = new Map<string, string>()
  for await (const { name, content } of readTar(Readable.from([...written, trailer])))
    received.set(name, await text(content))
  return received
}

async function expectRefusal(layers: Buffer[], files: Record<string, Buffer>, message: string | RegExp): Promise<void> {
  const outcome = await check(layers, files).then(() => 'accepted', String)
  assert.match(outcome, message, outcome)
}

test('no file or key of the archive sets a tag, a layer or the owner', async () => {
  const tags = Buffer.from('{"foreign:1": {}}')
  const files = { layer: gzipSync(LAYER), 'manifest.json': tags, 'index.json': tags, repositories: tags }
  const keys = { RootFS: { diff_ids: ['foreign'] }, config: { Labels: { [IMAGE_OWNER_LABEL]: 'foreign' } } }
  const received = await check([LAYER], files, keys)
  assert.match([...received.keys()].join(), /^[\w-]{36}\.tar,[\w-]{36}\.json,manifest\.json$/)
  assert.not.match([...received.values()].join(), 'foreign')
  assert.equal(JSON.parse(received.get('manifest.json') ?? '')[0].RepoTags, [NAME])
})

test('empty and repeated layers are accepted', async () => {
  const empty = packFiles({})
  const received = await check([empty, LAYER, empty], { empty: gzipSync(empty), layer: LAYER })
  const [first, second] = received.keys()
  assert.equal(JSON.parse(received.get('manifest.json') ?? '')[0].Layers, [first, second, first])
})

test('a digest counts only with its content', async () => {
  await expectRefusal([LAYER], {}, 'lacks the layer')
  await expectRefusal([LAYER], { [`blobs/${digest(LAYER).replace(':', '/')}`]: packFiles({}) }, 'lacks the layer')
  // The digest of this text is Docker's key for a stack of two layers.
  const chain = Buffer.from(`${digest(LAYER)} ${digest(LAYER)}`)
  await expectRefusal([chain], { chain }, 'lacks the layer')
  await expectRefusal([chain], { chain: gzipSync(chain) }, 'not a tar archive')
})

test('a configuration may name layers only by digest', async () => {
  // An empty ID would let the next one pose as the chain ID of omitted layers.
  const rootfs = { type: 'layers', diff_ids: ['', digest(LAYER)] }
  assert.match(await check([], {}, { rootfs }).then(() => 'accepted', String), 'no valid configuration')
})

test('layers count with their unpacked size, each time that they are used', async () => {
  const large = packFiles({ zeros: Buffer.alloc(5_000_000) })
  await expectRefusal([large], { large: gzipSync(large) }, 'max-image-size')
  const medium = packFiles({ zeros: Buffer.alloc(800_000) })
  const packed = gzipSync(medium)
  await expectRefusal([medium, medium], { packed }, 'max-image-size')
  await expectRefusal([medium], { a: packed, b: packed, c: packed }, 'max-image-storage')
})

test('a layer that cannot be measured is refused', async () => {
  await expectRefusal([LAYER], { layer: Buffer.from('28b52ffd00', 'hex') }, 'zstd')
  await expectRefusal([LAYER], { layer: gzipSync(gzipSync(LAYER)) }, 'not a tar archive')
  await expectRefusal([LAYER], { layer: Buffer.concat([gzipSync(LAYER), Buffer.alloc(200_000)]) }, /^\w*Error/)
  for (const format of ['gnu', 'pax']) {
    const script = `truncate -s 10M holes && tar --sparse --format=${format} -c holes`
    const layer = execFileSync('sh', ['-c', script], { cwd: tempDir() })
    await expectRefusal([layer], { layer }, 'sparse')
  }
})

test('the configurations of one load are bounded together', async () => {
  const config = Buffer.from(JSON.stringify({ author: 'a'.repeat(900_000) }))
  const images = ['a', 'b', 'c'].map((suffix) => ({ id: digest(config), references: [NAME + suffix] }))
  const request = { architecture: 'amd64', images, keep: [] }
  const checking = checkArchive(Readable.from([packFiles({ config })]), request, LIMITS, async () => {})
  assert.match(await checking.then(() => 'accepted', String), 'load fewer images')
})

test.run()
