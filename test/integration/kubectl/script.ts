/**
 * Runs the kubectl transcripts with one kubectl against real processes: the server, the controllers and an agent
 * without systemd. Every scene has its own namespace, directory, kubeconfig and names for cluster-scoped objects.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { ConfigMap, Machine } from '../../../crds/index.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { parseTranscript, type Scene } from '../../support/transcript/parse.ts'
import { runScene, type Stage } from '../../support/transcript/play.ts'
import { namespaceStage, shellOf } from '../../support/transcript/stage.ts'
import { until } from '../../support/until.ts'

/** Guards against accidentally shrinking the script. */
const MIN_COMMANDS = 150
const SCENES = join(import.meta.dirname, 'scenes')
interface Environment {
  readonly product: Product
  /** A directory with the certificate and key of `dora`, a member of the group `devs`. */
  readonly people: string
  readonly agent: RunningProcess
}

function scenesFor(version: string): Scene[] {
  const files = readdirSync(SCENES).sort()
  const only = process.env.SCENES ?? '' // selects scenes by title substring
  return files
    .flatMap((file) => {
      const scenes = parseTranscript(readFileSync(join(SCENES, file), 'utf8'), version)
      return scenes.map((scene) => ({ ...scene, title: `${file.replace(/\.\w+$/, '')}: ${scene.title}` }))
    })
    .filter(({ title }) => title.includes(only))
}

/** Declares and runs the suite for one kubectl: all scenes, or only the version-specific ones. */
export async function runKubectlScript(
  version: Kubectl['version'],
  scenes: 'all' | 'differing' = 'all',
): Promise<void> {
  const client = (await kubectls()).find((one) => one.version === version)
  const name = `kubectl transcripts with ${version}`
  const test = client === undefined ? suiteOf(name, { needs: [`kubectl ${version}`] }) : suite(name)
  const shell = client && shellOf(client)
  let environment: Environment
  let count = 0
  test.before(async () => {
    environment = await openEnvironment()
  })
  test.after(async () => {
    await environment?.agent.stop()
    await environment?.product.stop()
  })
  const played = scenesFor(version).filter(({ differs }) => differs || scenes === 'all')
  played.forEach((scene, index) => {
    test(scene.title, async () => {
      const stage = await stageOf(environment, `scene-${index + 1}`)
      count += await runScene(scene, { ...stage, env: { ...stage.env, ...shell } })
    })
  })
  test(`at least ${MIN_COMMANDS} commands have run`, () => {
    console.log(`kubectl ${version}: ${count} commands`)
    if (process.env.SCENES === undefined) assert.ok(count >= MIN_COMMANDS, `only ${count}`)
  })
  test.run()
}

async function openEnvironment(): Promise<Environment> {
  // The scenes expect the machine to stay Ready.
  tolerateSlowHost()
  const product = await startProduct(['up', '--machines', '0'])
  const options = ['--driver', 'process', '--listen', '127.0.0.1:0', '--data-dir', tempDir()]
  const agent = ['agent', '--name', 'box', ...options, '--kubeconfig', product.kubeconfig]
  const people = await issueDora(product.dataDir)
  const environment = { product, people, agent: await startFlotilla(agent, product.kubeconfig) }
  const isReady = async () => {
    const { status } = await product.admin.get(Machine, 'box')
    return status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True')
  }
  await until(isReady, { what: 'the machine to be Ready', timeoutMs: 10_000 })
  return environment
}

async function issueDora(dataDir: string): Promise<string> {
  const directory = tempDir()
  const pki = await openPki(dataDir)
  const { certificate, key } = await pki.issueClient({ commonName: 'dora', organizations: ['devs'] })
  writeFileSync(join(directory, 'dora.crt'), certificate)
  writeFileSync(join(directory, 'dora.key'), key, { mode: 0o600 })
  return directory
}

async function stageOf({ product, people }: Environment, namespace: string): Promise<Stage> {
  const { countFile, env } = await namespaceStage(product, namespace)
  // Some scenes count the ConfigMaps, or expect a list that is not empty.
  await until(() => product.admin.get(ConfigMap, 'kube-root-ca.crt', { namespace }), { what: 'the published CA' })
  return { countFile, env: { ...env, PEOPLE: people } }
}
