/** Finds the SSH keys that may log in to a virtual machine. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { describeFileError } from '../../terminal/failure.ts'
import { requireTools, runTool, type ToolContext } from '../tools.ts'

/** The identities that ssh tries without being told. */
const DEFAULT_IDENTITIES = ['id_ed25519', 'id_ed25519_sk', 'id_ecdsa', 'id_ecdsa_sk', 'id_rsa']

export interface SshAccess {
  readonly publicKeys: readonly string[]
  /** The private key to name on the ssh command line. */
  readonly identity?: string | undefined
}

const keysIn = (text: string) =>
  text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^(?:ssh|ecdsa|sk)-\S+ AAAA/.test(line))

export async function readSshKeys(files: readonly string[]): Promise<SshAccess> {
  const publicKeys: string[] = []
  for (const file of files) {
    const text = await readFile(file, 'utf8').catch((error) => {
      throw new Error(`cannot read ${file}: ${describeFileError(error)}`)
    })
    if (keysIn(text).length === 0) throw new Error(`${file} is not an SSH public key: pass the file that ends in .pub`)
    publicKeys.push(...keysIn(text))
  }
  const identities = files.filter((file) => file.endsWith('.pub')).map((file) => resolve(file.slice(0, -4)))
  return { publicKeys, identity: identities.find(existsSync) }
}

/** The keys of ssh-agent and ~/.ssh. If there are none, creates one in `directory`. */
export async function findSshKeys(directory: string, context: ToolContext): Promise<SshAccess> {
  const { SSH_AUTH_SOCK, HOME = homedir() } = context.env
  const inAgent = SSH_AUTH_SOCK
    ? await runTool(['timeout', '5', 'ssh-add', '-L'], context, { env: { SSH_AUTH_SOCK } }).catch(() => '')
    : ''
  const inFiles = DEFAULT_IDENTITIES.map((name) => readFile(join(HOME, '.ssh', `${name}.pub`), 'utf8').catch(() => ''))
  const publicKeys = [...new Set([inAgent, ...(await Promise.all(inFiles))].flatMap(keysIn))]
  if (publicKeys.length > 0) return { publicKeys }
  const identity = join(directory, 'id_ed25519')
  requireTools(['ssh-keygen'], context)
  if (!existsSync(identity))
    await runTool(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', 'flotilla-os', '-f', identity], context)
  return readSshKeys([`${identity}.pub`])
}
