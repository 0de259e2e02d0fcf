/** The parts of `os build` that need no Debian mirror. */
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadConfig } from '../../../../bin/os/build/config.ts'
import { openKeys } from '../../../../bin/os/build/keys.ts'
import { kernelArguments } from '../../../../bin/os/build/tree.ts'
import { putFile } from '../../../../bin/os/build/tree-files.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('os build')
const context = { env: {}, signal: new AbortController().signal, print: async () => undefined, note: () => undefined }
const failureOf = (work: Promise<unknown>) =>
  work.then(
    () => 'no error',
    (error: Error) => error.message,
  )

function configOf(text: string, directory = tempDir()) {
  writeFileSync(join(directory, 'image.yaml'), text)
  return loadConfig(join(directory, 'image.yaml'))
}

test('file modes in a build configuration are octal, and sources are relative to its directory', async () => {
  const directory = tempDir()
  writeFileSync(join(directory, 'tool'), 'program')
  const text =
    'files: [{path: /a, source: tool, mode: 0755}, {path: /b, content: x, mode: "0600"}, {path: /c, content: ""}]'
  const { files } = await configOf(text, directory)
  assert.equal(
    files.map(({ content, mode }) => [String(content), mode]),
    [
      ['program', 0o755],
      ['x', 0o600],
      ['', 0o644],
    ],
  )
})

test('an invalid configuration is reported with the field', async () => {
  const cases = {
    'package: [vim]': 'Unrecognized key: "package"',
    'packages: ["vim htop"]': 'packages[0]: must be the name of a Debian package',
    'kernel: metal': 'kernel:',
    'kernelArguments: ["a b"]': 'kernelArguments[0]: must be one argument',
    'kernelArguments: [root=/dev/sda]': 'conflicts with the boot menu',
    'files: [{path: etc/a, content: x}]': 'files[0].path: must be the absolute path',
    'files: [{path: /etc/../run/a, content: x}]': 'not part of the image',
    'files: [{path: /a}]': 'needs either content or source',
    'files: [{path: /a, content: x, mode: 644}]': 'files[0].mode: must be an octal mode',
    'files: [{path: /a, source: missing}]': 'missing: no such file',
    'units: [{name: ../a.service}]': 'must be a unit name',
    'metadataService: {type: ec2}': 'metadataService.url',
    'slotSize: 1K': 'slotSize: must be a size',
    'packages: [': 'is not valid YAML',
  }
  for (const [text, expected] of Object.entries(cases)) assert.match(await failureOf(configOf(text)), expected)
})

test('an image names a metadata service only if it is configured', async () => {
  assert.not.match(kernelArguments(await configOf('')).join(' '), 'metadata')
  const config = await configOf('metadataService: {type: ec2, url: "http://127.0.0.1:8000"}')
  assert.ok(kernelArguments(config).includes('flotilla.metadata=ec2,http://127.0.0.1:8000'))
})

test("a file is written inside the tree even if the tree's links point to absolute paths", async () => {
  const [tree, outside] = [tempDir(), tempDir()]
  writeFileSync(join(outside, 'kept'), 'host')
  mkdirSync(join(tree, 'etc'))
  symlinkSync(outside, join(tree, 'etc/directory'))
  symlinkSync(join(outside, 'kept'), join(tree, 'etc/file'))
  await putFile(tree, '/etc/directory/new', 'image')
  await putFile(tree, '/etc/file', 'image')
  assert.is(readFileSync(join(tree, outside, 'new'), 'utf8'), 'image')
  assert.equal([existsSync(join(outside, 'new')), readFileSync(join(outside, 'kept'), 'utf8')], [false, 'host'])
})

test('the signing key is created once, is private, and is never replaced when it is damaged', async () => {
  const open = (keys: string) => openKeys({ keys, out: tempDir(), work: tempDir() }, context)
  const [keys, other] = [join(tempDir(), 'keys'), join(tempDir(), 'keys')]
  const { authority } = await open(keys)
  assert.is(statSync(keys).mode & 0o077, 0)
  rmSync(join(keys, 'authority.key'))
  assert.is((await open(keys)).authority, authority)
  await open(other)
  copyFileSync(join(other, 'signer.key'), join(keys, 'signer.key'))
  assert.match(await failureOf(open(keys)), 'signer.key does not match signer.crt')
  copyFileSync(join(other, 'signer.crt'), join(keys, 'signer.crt'))
  assert.match(await failureOf(open(keys)), 'signer.crt was not issued by authority.crt')
  rmSync(join(keys, 'signer.key'))
  assert.match(await failureOf(open(keys)), 'signer.key is missing')
  assert.is(readFileSync(join(keys, 'authority.crt'), 'utf8'), authority)
})

test.run()
