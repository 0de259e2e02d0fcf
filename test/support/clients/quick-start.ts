/** Follows the README's quick start against a running `flotilla up`. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { runProcess } from '../processes/process.ts'
import type { Product } from '../processes/product.ts'
import { tempDir } from '../temp-dir.ts'
import { commandsBelow, createManualRunner, type ManualCommand, type Shell } from './manual.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const MANIFEST = 'manifests/quickstart/web.yaml'
const PAGE_URL = /http:\/\/\S+/
const COMMAND_TIMEOUT_MS = 60_000

function copyManifestWithPort(port: number): string {
  const path = join(tempDir(), 'web.yaml')
  writeFileSync(path, readFileSync(join(ROOT, MANIFEST), 'utf8').replaceAll('8080', String(port)))
  return path
}

function allowAnyUrl(command: ManualCommand): ManualCommand {
  return { ...command, shown: command.shown.map((line) => line.replace(PAGE_URL, 'http://…')) }
}

/** Runs the commands of the second terminal, and returns the URL that the last one prints. */
export async function followQuickStartIn(
  shell: Shell,
  replacements: ReadonlyMap<string, string> = new Map(),
): Promise<string> {
  let lastOutput = ''
  const recordingShell: Shell = async (command) => {
    const result = await shell(command)
    lastOutput = result.output
    return result
  }
  const follow = createManualRunner({ '': recordingShell }, replacements)
  await follow(commandsBelow('../README.md', 'Quick start').map(allowAnyUrl))
  const [url] = PAGE_URL.exec(lastOutput) ?? []
  if (url === undefined) throw new Error(`the last command of the quick start printed no URL:\n${lastOutput}`)
  return url
}

/** Follows the quick start in this checkout. Pass a free `port` if the machine shares this host's network. */
export function followQuickStart({ dataDir }: Product, port?: number): Promise<string> {
  const replacements = new Map<string, string>()
  if (port !== undefined) replacements.set(MANIFEST, copyManifestWithPort(port))
  const env = { FLOTILLA_KUBECONFIG: undefined, FLOTILLA_DATA_DIR: dataDir }
  const shell: Shell = async (command) => {
    const options = { cwd: ROOT, env, timeoutMs: COMMAND_TIMEOUT_MS }
    const { code, stdout, stderr } = await runProcess(['sh', '-ec', command], options)
    return { code: code ?? 1, output: stdout + stderr }
  }
  return followQuickStartIn(shell, replacements)
}
