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

/** Returns the URL that the last command prints. Pass a free `port` if the machine shares this host's network. */
export async function followQuickStart({ kubeconfig }: Product, port?: number): Promise<string> {
  const values = new Map([['/var/lib/flotilla/kubeconfig', kubeconfig]])
  if (port !== undefined) values.set(MANIFEST, copyManifestWithPort(port))
  let output = ''
  const shell: Shell = async (command) => {
    const options = { cwd: ROOT, env: { FLOTILLA_KUBECONFIG: undefined }, timeoutMs: COMMAND_TIMEOUT_MS }
    const { code, stdout, stderr } = await runProcess(['sh', '-ec', command], options)
    output = stdout + stderr
    return { code: code ?? 1, output }
  }
  const follow = createManualRunner({ '': shell }, values)
  await follow(commandsBelow('../README.md', 'Quick start').map(allowAnyUrl))
  const [url] = PAGE_URL.exec(output) ?? []
  if (url === undefined) throw new Error(`the last command of the quick start printed no URL:\n${output}`)
  return url
}
