import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { compressLayer, openArchiveSource } from '../../../../bin/cli/images/archive-source.ts'
import { createSpool } from '../../../../bin/cli/images/content.ts'
import { openPushEndpoint } from '../../../../bin/cli/images/push-endpoint.ts'
import { type ImageSource, requireBuilds } from '../../../../bin/cli/images/source.ts'
import {
  createTransfer,
  listChainIds,
  planUpload,
  sendUntilIntact,
  type UploadPlan,
} from '../../../../bin/cli/images/transfer.ts'
import { ConnectionLostError } from '../../../../lib/client/exec.ts'
import { computeDigest, listArchivedImages } from '../../../../lib/domain/images/archive.ts'
import { MISSING_LAYERS } from '../../../../lib/domain/images/layer-offer.ts'
import { blobPath } from '../../../../lib/domain/images/oci-layout.ts'
import { readTar } from '../../../../lib/domain/images/tar.ts'
import { buildImageArchive, packFiles } from '../../../support/pods/image-archive.ts'

const test = suite('the input of image load')
const { signal } = new AbortController()
const web = buildImageArchive('web:1', 'a')
const spool = createSpool(process.env, signal)
test.after(async () => await spool[Symbol.asyncDispose]())

async function open(bytes: Buffer): Promise<ImageSource> {
  return openArchiveSource(await spool.add(Readable.from([bytes])), spool, signal)
}

async function unpackLayers(archive: Buffer): Promise<Buffer[]> {
  const layers: Buffer[] = []
  for await (const { name, content } of readTar(Readable.from([archive])))
    if (name.endsWith('.tar')) layers.push(gunzipSync(await buffer(content)))
  return layers
}

/** As the containerd store saves it on arm64. The layer for s390x was never pulled. */
function buildMultiPlatform(hasDockerManifest: boolean): Buffer {
  const files: Record<string, Buffer> = {}
  const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value))
  const addBlob = (value: unknown): { digest: string } => {
    const digest = `sha256:${createHash('sha256').update(encode(value)).digest('hex')}`
    files[blobPath(digest)] = encode(value)
    return { digest }
  }
  const platforms = ['linux/arm64', 'windows/amd64', 'linux/386', 'linux/amd64', 'linux/s390x', 'unknown/unknown']
  const manifests = platforms.map((platform) => {
    const [os, architecture] = platform.split('/')
    const layer = addBlob(`layer of ${platform}`)
    const config = addBlob({ os, architecture, rootfs: { diff_ids: [layer.digest] } })
    const entry = { Config: blobPath(config.digest), RepoTags: ['web:1'], Layers: [blobPath(layer.digest)] }
    if (hasDockerManifest) files['manifest.json'] ??= encode([entry])
    if (architecture === 's390x') delete files[blobPath(layer.digest)]
    return addBlob({ config, layers: [layer] })
  })
  const annotations = { 'io.containerd.image.name': 'docker.io/library/web:1' }
  files['index.json'] = encode({ manifests: [{ ...addBlob({ manifests }), annotations }] })
  return packFiles(files)
}

test('each machine receives only its build of an image for several platforms', async () => {
  for (const file of [buildMultiPlatform(true), buildMultiPlatform(false)]) {
    const source = await open(file)
    const images = requireBuilds(source, ['amd64', 'arm64', 'amd64', 's390x'])
    const names = images.map(({ references, architecture }) => `${references} ${architecture}`)
    assert.equal(names, ['web:1 amd64', 'web:1 arm64'])
    for (const image of images) {
      const sent = await createTransfer(source).send(planUpload([image]), buffer)
      const listed = await listArchivedImages(Readable.from([sent]))
      assert.equal(
        listed?.map(({ id, references }) => [id, references]),
        [[image.id, ['web:1']]],
      )
      assert.equal((await unpackLayers(sent)).map(String), [`"layer of linux/${image.architecture}"`])
    }
  }
})

test('a digest is reported only if the archive proves it', async () => {
  const file = buildMultiPlatform(true)
  const readDigests = async (): Promise<Set<string>> =>
    new Set((await open(file)).builds.flatMap(({ digests }) => digests))
  assert.is((await readDigests()).size, 1)
  // Changes the entry of the last platform in the image's index.
  file.write('00000000', file.indexOf('"}]}', file.indexOf('{"manifests"')) - 8)
  assert.is((await readDigests()).size, 0)
})

test('only the missing layers of a compressed archive are sent', async () => {
  const source = await open(execFileSync('xz', ['-0'], { input: web.bytes }))
  assert.is(source.builds[0]?.id, web.id)
  const transfer = createTransfer(source)
  const sent = await transfer.send(planUpload(source.builds, listChainIds(source.builds).slice(0, 1)), buffer)
  assert.equal(await unpackLayers(sent), [packFiles({ build: Buffer.alloc(16, 'a') })])
  assert.match(transfer.describe(), 'already had 1 of 2 layers')
})

test('a compressed archive needs no temporary space', async () => {
  const unwritable = createSpool({ TMPDIR: '/dev/null' }, signal)
  for (const bytes of [gzipSync(web.bytes), execFileSync('xz', ['-0'], { input: web.bytes })]) {
    const source = await openArchiveSource(await spool.add(Readable.from([bytes])), unwritable, signal)
    const layers = await source.readLayers(planUpload(source.builds).missing)
    assert.is(layers.size, 2)
    for (const [diffId, layer] of layers) assert.is(computeDigest(await buffer(layer.read())), diffId)
  }
})

test('a shared layer is sent once, and all layers are sent if an omitted one has disappeared', async () => {
  const builds = [...(await open(web.bytes)).builds, ...(await open(buildImageArchive('db:1', 'b').bytes)).builds]
  const counts: number[] = []
  await sendUntilIntact(
    planUpload(builds, listChainIds(builds).slice(0, 1)),
    async ({ missing, omitted }: UploadPlan) => {
      counts.push(missing.length)
      if (omitted.length > 0) throw new Error(MISSING_LAYERS)
    },
  )
  assert.equal(counts, [2, 3])
})

test('an upload that loses its connection names the next step', async () => {
  const loseConnection = () => Promise.reject(new ConnectionLostError('closed'))
  const message = await sendUntilIntact(planUpload([]), loseConnection).catch(String)
  assert.match(message, /lost during the upload.*repeat the command/)
})

test('a layer is compressed once, unless there is no temporary directory', async () => {
  const bytes = Buffer.concat([Buffer.alloc(1_000_000, 'text'), randomBytes(1_000_000), Buffer.alloc(1_000_001)])
  const layer = await spool.add(Readable.from([bytes]))
  const compressed = await compressLayer(layer, spool)
  assert.ok(compressed.sizeBytes < 1_200_000)
  assert.ok(bytes.equals(gunzipSync(await buffer(compressed.read()))))
  assert.is(await compressLayer(compressed, spool), compressed)
  assert.is(await compressLayer(layer, createSpool({ TMPDIR: '/dev/null' }, signal)), layer)
})

test('the error names what is wrong with a file', async () => {
  const cases: [Buffer, RegExp][] = [
    [Buffer.from('FROM scratch'), /not a tar archive/],
    [gzipSync('FROM scratch'), /not a tar archive/],
    [gzipSync(web.bytes).subarray(0, 200), /gzip data is damaged/],
    [gzipSync(Buffer.concat([web.bytes, Buffer.alloc(2_000_000)])).subarray(0, -4), /gzip data is damaged/],
    [Buffer.from('28b52ffd00', 'hex'), /zstd data is damaged|zstd, which is not installed/],
    [packFiles({ 'bin/sh': Buffer.from('x') }), /no Linux image.*docker export/],
    [packFiles({ 'manifest.json': Buffer.from('[]') }), /no Linux image/],
  ]
  for (const [bytes, expected] of cases) assert.match(await open(bytes).then(() => 'accepted', String), expected)
})

test('the push endpoint trusts no claimed digest, and returns no content', async () => {
  using endpoint = await openPushEndpoint({ spool, wants: () => true, onError: () => {} })
  const blobs = `http://${endpoint.repository.replace('/', '/v2/')}/blobs`
  const digest = `sha256:${createHash('sha256').update('other').digest('hex')}`
  await fetch(`${blobs}/uploads/blob?digest=${web.id}`, { method: 'PUT', body: 'other' })
  assert.equal([...endpoint.received.keys()], [digest])
  assert.is((await fetch(`${blobs}/${digest}`)).status, 404)
})

test.run()
