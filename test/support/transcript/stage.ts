/** The environment for transcripts: a shell with one kubectl, and a namespace for each scene. */
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Namespace } from '../../../crds/index.ts'
import type { Kubectl } from '../clients/kubectl.ts'
import type { Product } from '../processes/product.ts'
import { tempDir } from '../temp-dir.ts'
import type { Stage } from './play.ts'

/** Variables that could redirect kubectl to another server. */
const UNSET = ['HTTP_PROXY', 'HTTPS_PROXY', 'ALL_PROXY', 'http_proxy', 'https_proxy', 'all_proxy', 'EDITOR']

/** The whole script shares one home directory, so that kubectl's cache is tested too. */
export function shellOf({ path }: Pick<Kubectl, 'path'>): Stage['env'] {
  const home = tempDir()
  const bin = join(home, 'bin')
  mkdirSync(bin)
  const counted = `#!/bin/sh\necho ran >>"$KUBECTL_COUNT"\nexec '${path}' "$@"\n`
  writeFileSync(join(bin, 'kubectl'), counted)
  chmodSync(join(bin, 'kubectl'), 0o755)
  const unset = Object.fromEntries(UNSET.map((variable) => [variable, undefined]))
  // kubectl is short-lived, and garbage collection would take a quarter of its run time.
  return { ...unset, GOGC: 'off', HOME: home, LC_ALL: 'C', PATH: `${bin}:${process.env.PATH}` }
}

/** Creates the namespace and a kubeconfig that defaults to it. */
export async function namespaceStage(
  { admin, kubeconfig }: Pick<Product, 'admin' | 'kubeconfig'>,
  namespace: string,
): Promise<Stage> {
  await admin.create(Namespace, { metadata: { name: namespace } })
  const directory = tempDir()
  const file = join(directory, 'kubeconfig')
  const text = readFileSync(kubeconfig, 'utf8')
  writeFileSync(file, text.replace(/^( +)user: (?=["\w])/m, `$1namespace: ${namespace}\n$1user: `), { mode: 0o600 })
  const countFile = join(directory, 'count')
  return { countFile, env: { KUBECONFIG: file, KUBECTL_COUNT: countFile, NS: namespace } }
}
