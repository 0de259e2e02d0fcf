// deadline: 600 s
/** Runs the script of the release workflow, with the Node.js 24 that `.ci/install` provides. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { runProcess } from '../support/processes/process.ts'
import { NODE_24, suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const test = suiteOf('the release script', { needs: ['dpkg', 'node 24'] })
const ROOT = resolve(import.meta.dirname, '../..')
const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const TAG = `v${version}`

function release(args: readonly string[], node = NODE_24) {
  const env = { PACKAGE_NODE: node, FAST: '1' }
  return runProcess(['bash', '.ci/release', ...args], { cwd: ROOT, env, timeoutMs: 300_000 })
}

test('a tag of another version is refused', async () => {
  const { code, stderr } = await release(['build', 'v0.0.1', tempDir()])
  assert.is(code, 1)
  assert.match(stderr, `tag this commit ${TAG}`)
})

test('another Node.js is refused', async () => {
  const node = join(tempDir(), 'node')
  writeFileSync(node, '#!/bin/sh\necho v22.1.0\n', { mode: 0o755 })
  const { code, stderr } = await release(['build', TAG, tempDir()], node)
  assert.is(code, 1)
  assert.match(stderr, 'a release embeds Node.js 24')
})

test('the built files start a server, and get checksums once both architectures are there', async () => {
  const directory = tempDir()
  const built = await release(['build', TAG, directory])
  assert.is(built.code, 0, built.stderr)
  assert.match(built.stdout, 'both start a server on Node.js v24.')
  assert.match((await release(['checksums', TAG, directory])).stderr, 'is missing')

  // The other runner's files. Only their names matter here.
  for (const name of readdirSync(directory)) {
    const otherName = name.includes('amd64') ? name.replace('amd64', 'arm64') : name.replace('arm64', 'amd64')
    writeFileSync(join(directory, otherName), otherName)
  }
  assert.is((await release(['checksums', TAG, directory])).code, 0)
  const verified = await runProcess(['sha256sum', '--check', 'SHA256SUMS'], { cwd: directory })
  assert.is(verified.stdout.match(/: OK$/gm)?.length, 4)
})

test.run()
