import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { normalizeReference } from '../../../../../crds/image/reference.ts'
import { listArchivedImages, restrictArchive } from '../../../../../lib/domain/images/archive.ts'
import { END_OF_ARCHIVE, readTar, tarHeader } from '../../../../../lib/domain/images/tar.ts'
import { buildImageArchive, packFiles } from '../../../../support/pods/image-archive.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('image archives')
const web = buildImageArchive('docker.io/library/web:1', 'a', { architecture: 'arm64', fillerBytes: 5_000_000 })

/** In chunks that do not align with tar's blocks. */
function stream(bytes: Buffer): Readable {
  const size = 7_001
  const count = Math.ceil(bytes.length / size)
  return Readable.from(Array.from({ length: count }, (_, index) => bytes.subarray(index * size, (index + 1) * size)))
}

const runTar = (input: Buffer, ...args: string[]): string => execFileSync('tar', args, { input, encoding: 'utf8' })
const failureMessage = (work: Promise<unknown>): Promise<string> => work.then(() => 'succeeded', String)

test('references are normalized as Docker prints them', () => {
  const cases = {
    web: 'web:latest',
    'docker.io/library/web:1': 'web:1',
    'index.docker.io/team/web': 'team/web:latest',
    'library/team/web': 'library/team/web:latest',
    'localhost:5000/web': 'localhost:5000/web:latest',
  }
  for (const [reference, normalized] of Object.entries(cases)) assert.is(normalizeReference(reference), normalized)
})

test('an archive yields the ID, names and architecture of its image', async () => {
  const [image] = (await listArchivedImages(stream(web.bytes))) ?? []
  assert.equal({ ...image, sizeBytes: 0 }, { id: web.id, references: ['web:1'], architecture: 'arm64', sizeBytes: 0 })
  assert.ok((image?.sizeBytes ?? 0) > 5_000_000)
})

test("GNU tar's formats are read, and a linked layer is resolved", async () => {
  const directory = tempDir()
  runTar(web.bytes, '-C', directory, '-x')
  const [manifest] = JSON.parse(runTar(web.bytes, '-xO', 'manifest.json'))
  const linked = `${'0'.repeat(64)}/layer.tar`
  mkdirSync(join(directory, '0'.repeat(64)))
  symlinkSync(`../${manifest.Layers[0]}`, join(directory, linked))
  writeFileSync(join(directory, 'manifest.json'), JSON.stringify([{ ...manifest, Layers: [linked] }]))
  for (const format of ['gnu', 'pax', 'ustar']) {
    const bytes = execFileSync('tar', [`--format=${format}`, '-C', directory, '-c', '.'], { maxBuffer: 2 ** 24 })
    const restricted = await buffer(restrictArchive(stream(bytes), web.id))
    assert.equal(JSON.parse(runTar(restricted, '-xO', 'manifest.json'))[0].Layers, [manifest.Layers[0]], format)
  }
})

test('long names and link targets are read', async () => {
  const directory = tempDir()
  const [name, target] = ['n'.repeat(200), 't'.repeat(300)]
  symlinkSync(target, join(directory, name))
  for (const format of ['gnu', 'pax']) {
    const bytes = execFileSync('tar', [`--format=${format}`, '-C', directory, '-c', name])
    const { value } = await readTar(stream(bytes)).next()
    assert.equal([value.name, value.linkTarget], [name, target], format)
  }
})

test('a size beyond 8 GiB survives the header', async () => {
  const { value } = await readTar(stream(tarHeader('large', 2 ** 34 + 1, 0o644))).next()
  assert.is(value.size, 2 ** 34 + 1)
})

test('a truncated archive is an error, and another format is not identified', async () => {
  for (const length of [600, 2_100, 100_000, web.bytes.length - 1_400])
    assert.match(await failureMessage(listArchivedImages(stream(web.bytes.subarray(0, length)))), 'truncated')
  assert.is(await listArchivedImages(stream(Buffer.from('no archive'))), undefined)
})

test('a copy carries no names, and no files other than those of images', async () => {
  const extras = packFiles({ repositories: Buffer.from('{}'), 'index.json': Buffer.from('{}') })
  const bytes = Buffer.concat([web.bytes.subarray(0, -END_OF_ARCHIVE.length), extras])
  const restricted = await buffer(restrictArchive(stream(bytes), web.id))
  assert.is(runTar(restricted, '-t'), runTar(web.bytes, '-t'))
  assert.is(JSON.parse(runTar(restricted, '-xO', 'manifest.json'))[0].RepoTags, null)
})

test('a copy of another image fails before it has a manifest', async () => {
  const passed: Buffer[] = []
  const copy = async (): Promise<void> => {
    for await (const chunk of restrictArchive(stream(buildImageArchive('web:1', 'b').bytes), web.id)) passed.push(chunk)
  }
  assert.match(await failureMessage(copy()), 'does not contain the image')
  assert.not(Buffer.concat(passed).includes('manifest.json'))
})

test.run()
