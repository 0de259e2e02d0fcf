/** Runs the scripts of user data in transient units, which have no time limit and log to the journal. */
import { chmod, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { run, runOrThrow, toolEnv } from '../../lib/os/command.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { syncSystemDirectories } from '../../lib/os/host-flush.ts'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import type { History } from './history.ts'
import { sha256Of } from './record.ts'
import type { Script } from './schema.ts'
import type { CommandOptions } from './unit-commands.ts'

export interface ScriptOptions extends Pick<CommandOptions, 'timeoutMs' | 'print' | 'note' | 'signal'> {
  readonly dataDir: string
  readonly history: History
  readonly bootID: string
  readonly instanceID: string | undefined
}

/** Stands in for the cloud-init tool with which `bootcmd` entries limit how often they run. */
const CLOUD_INIT_PER = `#!/bin/sh
case $1 in once) scope= ;; instance) scope=$INSTANCE_ID ;; always) shift 2; exec "$@" ;; *) exit 2 ;; esac
marker=$0.$(echo "$2 $scope" | sha256sum | cut -c1-16)
shift 2
[ ! -e "$marker" ] || exit 0
: >"$marker"
exec "$@"
`

async function writeScript(dataDir: string, name: string, text: string): Promise<string> {
  const directory = join(dataDir, 'scripts')
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await chmod(directory, 0o700)
  await writeDurable(join(directory, name), text, 0o700)
  return join(directory, name)
}

/** Starts user data that is a single script, without waiting for it. */
export async function startUserScript(text: string, { dataDir, print }: ScriptOptions): Promise<void> {
  const file = await writeScript(dataDir, 'user-data', text)
  const unit = 'flotilla-user-script'
  await runOrThrow('systemd-run', [`--unit=${unit}`, '--collect', '--no-block', '--quiet', file])
  await print(`${unit}.service: started; see "journalctl -u ${unit}" for its output`)
}

/** Runs the scripts that are due, in order. One that fails or times out causes a warning. */
export async function runScripts(scripts: readonly Script[], options: ScriptOptions): Promise<void> {
  const { history, bootID, instanceID } = options
  const scopes = { early: bootID, 'per-boot': bootID, 'per-instance': instanceID, once: undefined }
  for (const script of scripts) {
    const digest = sha256Of(`${script.runs}\n${script.source ?? script.text}`)
    if (history.isDone(digest, scopes[script.runs])) continue
    const file = await writeScript(options.dataDir, script.name, script.text)
    await writeScript(options.dataDir, 'cloud-init-per', CLOUD_INIT_PER)
    // Recorded first, because a script that reboots the machine must not run again.
    await history.markDone(digest, scopes[script.runs])
    await runScript(script.name, file, options)
  }
}

async function runScript(name: string, file: string, options: ScriptOptions): Promise<void> {
  const { dataDir, instanceID = '', timeoutMs, print, note, signal } = options
  const tag = `flotilla-${name}`
  const environment = ['HOME=/root', `PATH=${toolEnv.PATH}:${join(dataDir, 'scripts')}`, `INSTANCE_ID=${instanceID}`]
  // KillMode keeps the processes that the script leaves in the background.
  const properties = ['Type=oneshot', 'KillMode=process', `SyslogIdentifier=${tag}`]
  const args = [...environment.map((each) => `--setenv=${each}`), ...properties.map((each) => `--property=${each}`)]
  const journal = `see "journalctl -t ${tag}"`
  note(`${name}: running; ${journal} for its output`)
  try {
    const { code } = await withDeadline(signal, timeoutMs, (deadline) =>
      run('systemd-run', ['--collect', '--quiet', ...args, file], { timeoutMs: 2 * timeoutMs, signal: deadline }),
    )
    // The script does not run again, so a power cut must not undo it.
    await syncSystemDirectories()
    await print(code === 0 ? `${name}: finished` : `warning: ${name} failed (${journal}); continuing`)
  } catch (error) {
    if (!(error instanceof DeadlineError)) throw error
    await print(`warning: ${name} is still running after ${timeoutMs / 1_000} s (${journal}); continuing`)
  }
}
