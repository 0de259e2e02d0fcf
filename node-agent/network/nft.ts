/** Runs nft. If the root disk fails, a copy in memory takes over, so that the rules keep following their endpoints. */
// biome-ignore lint/style/noRestrictedImports: the directory of the child is opened while it runs
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { type FileHandle, open } from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import { type CommandOptions, type CommandResult, run, toolEnv } from '../../lib/os/command.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'

/** The copy gets a private tmpfs, because /run is often mounted with noexec. The script exits when its input closes. */
const COPY_SCRIPT = `
nft=$(command -v nft)
libraries=$(ldd "$nft")
mount -n -t tmpfs -o mode=700 flotilla-nft /run
cd /run
cp "$nft" nft
for word in $libraries; do
  case $word in
    /*/ld-*) cp "$word" loader ;;
    /*) cp "$word" . ;;
  esac
done
./loader --library-path . ./nft --version
read -r _`
const COPY_TIMEOUT_MS = 60_000
/** The exit status of the dynamic loader if it cannot read a library. */
const LOADER_FAILED = 127

/** The only reference to the tmpfs, which the kernel therefore frees when the agent exits. */
let copyDirectory: FileHandle | undefined

/** Copies nft with its loader and libraries, once per process. Requires root. */
export async function copyNftToMemory(): Promise<void> {
  if (copyDirectory) return
  const options = { env: toolEnv, cwd: '/', timeout: Math.round(scaledTimeout(COPY_TIMEOUT_MS)) }
  const child = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-ec', COPY_SCRIPT], options)
  const stderr = text(child.stderr).catch(String)
  try {
    const copied = once(child.stdout, 'data').then(() => true)
    const exited = once(child, 'close').then(() => false)
    if (!(await Promise.race([copied, exited]))) throw new Error((await stderr).trim() || 'the copy did not finish')
    copyDirectory = await open(`/proc/${child.pid}/cwd`)
  } finally {
    child.stdin.destroy()
  }
}

/** Resolves with any exit status, but rejects if a signal terminates nft. */
export async function runNft(args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const result = await runInstalledOrCopy(args, options)
  if (result.killedBy) throw new Error(`nft ${args.join(' ')} was terminated by ${result.killedBy}`)
  return result
}

/** Rejects on a nonzero exit status. Resolves with stdout. */
export async function runNftOrThrow(args: readonly string[], options?: CommandOptions): Promise<string> {
  const { code, stdout, stderr } = await runNft(args, options)
  if (code !== 0) throw new Error(`nft ${args.join(' ')} failed (${code}): ${stderr.trim()}`)
  return stdout
}

async function runInstalledOrCopy(args: readonly string[], options: CommandOptions): Promise<CommandResult> {
  if (copyDirectory === undefined) return run('nft', args, options)
  try {
    const result = await run('nft', args, options)
    // SIGBUS means that a page of the program could not be read.
    if (result.code !== LOADER_FAILED && result.killedBy !== 'SIGBUS') return result
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EIO') throw error
  }
  const directory = `/proc/${process.pid}/fd/${copyDirectory.fd}`
  const loaderArgs = ['--library-path', directory, `${directory}/nft`, ...args]
  return run(`${directory}/loader`, loaderArgs, { ...options, what: 'nft' })
}
