import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { readPackage } from '../../../../lib/os/debian-package.ts'
import { suiteOf } from '../../../support/requirements.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suiteOf('Debian packages', { needs: ['dpkg'] })
const { signal } = new AbortController()
const errorOf = (file: string) => readPackage(file, signal).then(String, ({ message }) => message)

function build(name: string, files: Record<string, string> = {}, compression = 'gzip'): string {
  const root = join(tempDir(), 'root')
  mkdirSync(join(root, 'DEBIAN'), { recursive: true })
  const control = `Package: ${name}\nVersion: 1.2.3\nArchitecture: arm64\nInstalled-Size: 2\nMaintainer: a\nDescription: b\n`
  writeFileSync(join(root, 'DEBIAN/control'), control)
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), content)
  }
  execFileSync('dpkg-deb', ['--build', '--nocheck', `-Z${compression}`, root], { stdio: 'ignore' })
  return `${root}.deb`
}

test('the version, architecture and installed size are read', async () => {
  const { version, architecture, installedBytes } = await readPackage(build('flotilla'), signal)
  assert.equal([version, architecture, installedBytes], ['1.2.3', 'arm64', 2048])
})

test('the build depends on the files and the maintainer scripts, but not on the compression', async () => {
  const files = { 'usr/lib/flotilla/node': 'old', 'DEBIAN/postinst': 'old' }
  const readBuild = async (file: string) => (await readPackage(file, signal)).build
  const original = await readBuild(build('flotilla', files))
  assert.is(await readBuild(build('flotilla', files, 'none')), original)
  for (const path of Object.keys(files))
    assert.is.not(await readBuild(build('flotilla', { ...files, [path]: 'new' })), original, path)
})

test('a truncated package is rejected, wherever it was cut', async () => {
  const file = build('flotilla')
  const content = readFileSync(file)
  for (const length of [40, 72, 150, content.indexOf('data.tar'), content.length - 2]) {
    writeFileSync(file, content.subarray(0, length))
    assert.match(await errorOf(file), 'is truncated')
  }
})

test('a missing file, another kind of file and another package are rejected', async () => {
  assert.match(await errorOf(join(tempDir(), 'none.deb')), 'no such file')
  assert.match(await errorOf('/etc/passwd'), 'is not a Debian package')
  assert.match(await errorOf(build('other')), 'is a package of other, not of Flotilla')
})

test("dpkg-deb is found on the user's PATH", async () => {
  const file = build('flotilla')
  const directory = tempDir()
  writeFileSync(join(directory, 'dpkg-deb'), '#!/bin/sh\necho Package: homebrew', { mode: 0o755 })
  const { PATH } = process.env
  process.env.PATH = directory
  try {
    assert.match(await errorOf(file), 'a package of homebrew')
  } finally {
    process.env.PATH = PATH
  }
})

test.run()
