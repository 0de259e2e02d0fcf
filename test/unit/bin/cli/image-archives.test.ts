import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ArchiveFile } from '../../../../bin/cli/images/archive-file.ts'
import { inspectArchive } from '../../../../bin/cli/images/inspect-archive.ts'
import { listArchivedImages } from '../../../../lib/images/archive.ts'
import { blobPath } from '../../../../lib/images/oci-layout.ts'
import { buildImageArchive, packFiles } from '../../../support/pods/image-archive.ts'

const test = suite('the input of image load')
const { signal } = new AbortController()
const web = buildImageArchive('web:1', 'a')

function toFile(bytes: Buffer): ArchiveFile {
  return {
    sizeBytes: bytes.length,
    async *read() {
      yield bytes
    },
    [Symbol.asyncDispose]: async () => {},
  }
}

/** As the containerd store saves it on arm64. The layer for s390x was never pulled. */
function buildMultiPlatform(hasDockerManifest: boolean): ArchiveFile {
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
    const config = addBlob({ os, architecture })
    const layer = addBlob(`layer of ${platform}`)
    const entry = { Config: blobPath(config.digest), RepoTags: ['web:1'], Layers: [blobPath(layer.digest)] }
    if (hasDockerManifest) files['manifest.json'] ??= encode([entry])
    if (architecture === 's390x') delete files[blobPath(layer.digest)]
    return addBlob({ config, layers: [layer] })
  })
  const annotations = { 'io.containerd.image.name': 'docker.io/library/web:1' }
  files['index.json'] = encode({ manifests: [{ ...addBlob({ manifests }), annotations }] })
  return toFile(packFiles(files))
}

test('each machine receives only its build of an image for several platforms', async () => {
  for (const file of [buildMultiPlatform(true), buildMultiPlatform(false)]) {
    const { images, convert } = await inspectArchive(file, ['amd64', 'arm64', 'amd64', 's390x'], signal)
    const names = images.map(({ references, architecture }) => `${references} ${architecture}`)
    assert.equal(names, ['web:1 amd64', 'web:1 arm64'])
    for (const image of images) {
      const sent = await buffer(convert(file.read(), image.architecture))
      assert.equal(await listArchivedImages(toFile(sent).read()), [image])
      assert.equal(sent.toString().match(/layer of [\w/]+/g), [`layer of linux/${image.architecture}`])
    }
  }
})

test('an archive that is not gzipped is decompressed for the machines', async () => {
  const file = toFile(execFileSync('xz', ['-0'], { input: web.bytes }))
  const { images, convert } = await inspectArchive(file, [], signal)
  assert.is(images[0]?.id, web.id)
  assert.ok(web.bytes.equals(await buffer(convert(file.read(), undefined))))
})

test('the error names what is wrong with a file', async () => {
  const cases: [Buffer, RegExp][] = [
    [Buffer.from('FROM scratch'), /not a tar archive/],
    [gzipSync('FROM scratch'), /not a tar archive/],
    [gzipSync(web.bytes).subarray(0, 200), /gzip data is damaged/],
    [Buffer.from('28b52ffd00', 'hex'), /zstd data is damaged|zstd, which is not installed/],
    [packFiles({ 'bin/sh': Buffer.from('x') }), /no Linux image.*docker export/],
    [packFiles({ 'manifest.json': Buffer.from('[]') }), /no Linux image/],
  ]
  for (const [bytes, expected] of cases)
    assert.match(await inspectArchive(toFile(bytes), [], signal).then(() => 'accepted', String), expected)
})

test.run()
