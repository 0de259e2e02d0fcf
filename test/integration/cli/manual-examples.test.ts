/** Every YAML example in the manual and in manifests/ is accepted: objects by a dry run, cloud-configs by the validator. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { loadConfig } from '../../../bin/os/build/config.ts'
import { Namespace } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('examples in the manual')
const ROOT = resolve(import.meta.dirname, '../../..')
const YAML_BLOCK = /^```yaml\n([\s\S]*?)^```$/gm

let api: TestServer
test.before(async () => {
  api = await startTestServer()
  // A guide uses an image that belongs to this namespace.
  await api.admin.create(Namespace, { metadata: { name: 'shop' } })
})
test.after(async () => api[Symbol.asyncDispose]())

async function succeeds(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args, api)
  assert.is(code, 0, stdout + stderr)
  assert.not.match(stderr, /unknown field/)
  return stdout
}

/** Uses the built program, because no other test in CI runs the validator from the bundle. */
async function expectValidCloudConfig(file: string): Promise<void> {
  const { code, stdout, stderr } = await flotilla(['cloud-config', 'validate', file], api)
  assert.is(code, 0, stdout + stderr)
  assert.not.match(stderr, /unknown field/)
}

/** Replaces the placeholder that a page has the reader replace. */
async function withBootstrapUrl(example: string): Promise<string> {
  if (!example.includes('DISCOVERY_URL')) return example
  const url = await succeeds('token', 'create', '--bootstrap', '--size', '3', '--peers', '10.0.0.1,10.0.0.2,10.0.0.3')
  return example.replace('DISCOVERY_URL', url.trim())
}

/** Creates the env files that the page's commands write, because a Compose example cannot be loaded without them. */
function writeEnvFiles(pageText: string, directory: string): void {
  for (const [, name = ''] of pageText.matchAll(/> ?([\w-]+\.env)\b/g))
    writeFileSync(join(directory, name), 'EXAMPLE=1\n')
}

const pages = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) =>
  name.endsWith('.md'),
)

for (const page of ['README.md', ...pages.map((name) => `docs/${name}`)]) {
  const text = readFileSync(join(ROOT, page), 'utf8')
  for (const { 1: example = '', index } of text.matchAll(YAML_BLOCK))
    test(`${page}:${text.slice(0, index).split('\n').length}`, async () => {
      const directory = tempDir()
      writeEnvFiles(text, directory)
      const file = join(directory, 'example.yaml')
      writeFileSync(file, await withBootstrapUrl(example))
      if (/^(#cloud-config|variant:)/.test(example)) await expectValidCloudConfig(file)
      else if (example.startsWith('# image.yaml')) await loadConfig(file)
      // A fragment of a kubeconfig and Helm's values are not API objects.
      else if (example.startsWith('users:')) assert.ok(parse(example).users[0].user)
      else if (example.startsWith('# values.yaml')) assert.type(parse(example), 'object')
      else await succeeds('apply', '--dry-run=server', '-f', file)
    })
}

for (const directory of ['quickstart', 'tutorial', 'examples'])
  test(`manifests/${directory}`, async () => {
    await succeeds('apply', '--dry-run=server', '-R', '-f', join(ROOT, 'manifests', directory))
  })

test.run()
