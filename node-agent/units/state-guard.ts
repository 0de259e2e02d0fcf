/** Makes systemd skip its own starts of a unit (Restart=, timers, sockets) while the unit's state is missing. Pure. */

import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { formatBirthTime } from '../../lib/os/files.ts'
import type { DirectoryInUse } from '../state-copies/locate.ts'
import type { UnitFile } from './driver.ts'
import { escapePath } from './render.ts'

const STATE_DROP_IN = 'zz-flotilla-state.conf'

/** Identifies the script, also in the drop-ins of earlier releases. */
const SCRIPT_START = 'PATH=/usr/bin:/bin; case $(LC_ALL=C stat -Lc %.9W "$0") in'
/**
 * Fails if the directory $0 was not born at $1 and is empty. Passes if `stat` cannot print birth times. That of Rust's
 * coreutils prints only the whole seconds.
 */
const IDENTITY_SCRIPT = `${SCRIPT_START} "$1"|"\${1%.*}"|[!1-9]*) ;; *) ls -A "$0/" | grep -qvx lost+found;; esac`

/** These settings can hide the host's shell from the unit's commands. */
const OWN_ROOT = /^[ \t]*(?:RootDirectory|RootImage|TemporaryFileSystem)[ \t]*=/m

/** With `hasSetupFailed`, it adds no command, whose skip would hide the unit's own failure and disable Restart=. */
export function addStateGuard(
  file: UnitFile,
  directories: readonly DirectoryInUse[],
  hasSetupFailed = false,
): UnitFile {
  const { dropIns = [] } = file
  const hasOwnRoot = [file, ...dropIns].some(({ content }) => OWN_ROOT.test(content))
  const conditions = directories.flatMap(listConditions).map(escapeSpecifiers)
  const commands = hasOwnRoot || hasSetupFailed ? [] : directories.flatMap(listIdentityChecks)
  const content = ['[Unit]', ...conditions, '[Service]', ...commands, ''].join('\n')
  return { ...file, dropIns: [...dropIns, { name: STATE_DROP_IN, content }] }
}

/** False if one of the unit's own conditions may have caused the skip. */
export function isSkippedByGuard({ rest }: ObservedUnit, directories: readonly DirectoryInUse[]): boolean {
  const unmet = rest?.unmet ?? ''
  // A skip has no command if the guard's has since been removed.
  if (rest?.unmet === '' || unmet.startsWith(`ExecCondition=/bin/sh -c ${SCRIPT_START}`)) return true
  return directories.flatMap(listConditions).includes(unmet)
}

/** systemd evaluates these before it creates the directory. */
function listConditions({ path, mountPoint }: DirectoryInUse): string[] {
  const mounts = mountPoint === '/' ? [] : [`ConditionPathIsMountPoint=${mountPoint}`]
  return [...mounts, `ConditionPathIsDirectory=${path}`]
}

/** systemd recreates the directory for every command, including an ExecStopPost= that precedes the conditions. */
function listIdentityChecks({ name, birthTimeNs }: DirectoryInUse): string[] {
  if (birthTimeNs === 0n) return []
  const birthTime = formatBirthTime(birthTimeNs)
  const path = escapePath(`${STATE_ROOT}/${name}`)
  // "+" runs the command as root, and ":" leaves its variables to the shell.
  return [`ExecCondition=+:/bin/sh -c '${escapeSpecifiers(IDENTITY_SCRIPT)}' ${path} ${birthTime}`]
}

function escapeSpecifiers(text: string): string {
  return text.replaceAll('%', '%%')
}
