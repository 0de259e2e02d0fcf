/**
 * The host of a new user: no root, an empty home, a fresh clone, spaces in both paths, and an unusual time zone and
 * locale. It has its own /home, /tmp and loopback network, so the default paths and ports are free, and this host does
 * not change.
 */
import { cpSync, existsSync, mkdirSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { MARK } from '../../runner/survivors.ts'
import type { ShellResult } from '../clients/manual.ts'
import { NOBODY } from '../lab/host-sandbox.ts'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { commandPath } from '../requirements.ts'
import { removeTree, tempDir } from '../temp-dir.ts'
import { cacheLockedPackages, copyWorkingTree } from './checkout.ts'

export const HOME = '/home/new user'
const CLONE = '/home/my projects/flotilla'
const NPM_CACHE = '/home/npm-cache'
/** Estonian has a decimal comma, and sorts "z" between "s" and "t". */
const LOCALE = 'et_EE.UTF-8'
const SETUP_SCRIPT = join(import.meta.dirname, 'workstation.sh')
const COMMAND_TIMEOUT_MS = 60_000
const BECOME_USER = ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups', '--no-new-privs']
const CREATE_REPOSITORY = `git init --quiet
git add --all
git -c user.name=User -c user.email=user@example.invalid -c gc.auto=0 commit --quiet --message=Import`

export interface Workstation extends AsyncDisposable {
  /** Runs a shell script as the user, in the clone. */
  run(script: string, timeoutMs?: number): Promise<ShellResult>
  /** Starts a command as the user, in the clone. */
  start(argv: readonly string[]): Promise<RunningProcess>
}

function userEnvironment(registry: string): string[] {
  return [
    `HOME=${HOME}`,
    'PATH=/home/programs/bin:/usr/local/bin:/usr/bin:/bin',
    // 12:45 or 13:45 hours ahead of UTC.
    'TZ=Pacific/Chatham',
    `LANG=${LOCALE}`,
    // More programs translate their messages into German.
    'LANGUAGE=de',
    `npm_config_cache=${NPM_CACHE}`,
    `npm_config_registry=${registry}`,
    'npm_config_offline=true',
    `${MARK}=${process.env[MARK] ?? ''}`,
  ]
}

/** The parent of the bin directory that holds a program. */
function installationOf(program: string): string {
  return dirname(dirname(realpathSync(program)))
}

/** The npm that came with this Node.js, or else the host's. */
function findNpm(node: string): string {
  const bundled = join(dirname(node), 'npm')
  const npm = existsSync(bundled) ? bundled : commandPath('npm')
  if (npm === undefined) throw new Error(`there is no npm beside ${node} or on the PATH`)
  return npm
}

/** `node` is the executable that the user has. The caller must be root. */
export async function openWorkstation(node: string): Promise<Workstation> {
  const root = tempDir()
  const packages = await cacheLockedPackages()
  mkdirSync(join(root, HOME), { recursive: true })
  cpSync(packages.directory, join(root, NPM_CACHE), { recursive: true })
  await copyWorkingTree(join(root, CLONE))

  const setup = ['bash', SETUP_SCRIPT, installationOf(node), installationOf(findNpm(node)), String(NOBODY), LOCALE]
  const namespaces = await startProcess(['unshare', '--mount', '--net', '--', ...setup], { cwd: root })
  await namespaces.waitForLine(/^ready$/, { timeoutMs: COMMAND_TIMEOUT_MS })

  const enter = ['nsenter', `--target=${namespaces.pid}`, '--mount', '--net']
  const logIn = ['env', '--ignore-environment', `--chdir=${CLONE}`, ...userEnvironment(packages.registry)]
  const asUser = [...enter, ...BECOME_USER, ...logIn]
  const run: Workstation['run'] = async (script, timeoutMs = COMMAND_TIMEOUT_MS) => {
    const { code, stdout } = await runProcess([...asUser, 'sh', '-ec', `exec 2>&1\n${script}`], { timeoutMs })
    return { code: code ?? 1, output: stdout }
  }
  const created = await run(CREATE_REPOSITORY)
  if (created.code !== 0) throw new Error(`cannot create the user's repository: ${created.output}`)

  return {
    run,
    start: (argv) => startProcess([...asUser, ...argv]),
    async [Symbol.asyncDispose]() {
      await namespaces.stop()
      removeTree(root)
    },
  }
}
