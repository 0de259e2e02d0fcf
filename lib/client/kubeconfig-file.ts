/** Loads a kubeconfig from a file in UTF-8, or in UTF-16 as a redirection in PowerShell writes it. */
import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { decodeTextLeniently } from '../encoding/text-encoding.ts'

export interface KubeconfigFile {
  readonly path: string
  readonly text: string
  readonly config: KubeConfig
}

/** Reads the file only once, because it may be a pipe. */
export function loadKubeconfigFile(path: string): KubeconfigFile {
  const text = decodeTextLeniently(readFileSync(path))
  const config = new KubeConfig()
  config.loadFromString(text)
  config.makePathsAbsolute(dirname(path))
  return { path, text, config }
}
