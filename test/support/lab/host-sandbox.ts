/**
 * Runs Flotilla as root or as user `nobody` on a simulated host without systemd. A private mount namespace hides
 * systemd's sockets and exposes the build and node, even if they are in a directory that only root can read.
 */

import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { BUNDLE } from '../processes/product.ts'
import { TEMP_ROOT, tempDir } from '../temp-dir.ts'
import { listNodeBinds } from './node-binds.ts'

export interface HostSandbox {
  /** Command prefix for starting node. */
  readonly before: readonly string[]
  /** node and the bundle, where the process can see them. */
  readonly program: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** An empty directory owned by the user. */
  readonly dataDir: string
}

export const NOBODY = 65534
const HIDE_SYSTEMD = 'if [ -d /run/systemd ]; then mount -t tmpfs none /run/systemd; fi'
const BECOME_NOBODY = `exec setpriv --reuid=${NOBODY} --regid=${NOBODY} --clear-groups --no-new-privs "$@"`

function inNamespace(script: string): string[] {
  return ['unshare', '--mount', '--propagation', 'private', '--', '/bin/sh', '-ec', script, 'sh']
}

function ownDir(parent: string, name: string, uid: number): string {
  const path = join(parent, name)
  mkdirSync(path, { mode: 0o700 })
  chownSync(path, uid, uid)
  return path
}

function environment(home: string, uid: number): Record<string, string> {
  return { HOME: ownDir(home, 'home', uid), XDG_RUNTIME_DIR: ownDir(home, 'runtime', uid) }
}

/** Root on a host without systemd. */
export function createRootSandbox(): HostSandbox {
  const home = tempDir()
  return {
    before: inNamespace(`${HIDE_SYSTEMD}; exec "$@"`),
    program: [process.execPath, BUNDLE],
    env: environment(home, 0),
    dataDir: ownDir(home, 'data', 0),
  }
}

/** An unprivileged user. The caller must be root. */
export function createUnprivilegedSandbox(): HostSandbox {
  const home = tempDir()
  if (process.env.FLOTILLA_TEST_TMP !== undefined) chmodSync(TEMP_ROOT, 0o711)
  chmodSync(home, 0o711)
  const tree = join(home, 'tree')
  const node = join(home, 'node')
  const binds = [{ source: dirname(dirname(BUNDLE)), target: tree }, ...listNodeBinds(node)]
  for (const { target } of binds) {
    if (target === node) writeFileSync(target, '')
    else mkdirSync(target)
  }
  const mounts = binds.map(({ source, target }) => `mount --bind '${source}' '${target}'`).join('; ')
  return {
    before: inNamespace(`${HIDE_SYSTEMD}; ${mounts}; ${BECOME_NOBODY}`),
    program: [node, join(tree, basename(dirname(BUNDLE)), basename(BUNDLE))],
    // A conda-forge build exits if the user may not read the configuration in its original directory.
    env: { ...environment(home, NOBODY), OPENSSL_CONF: '/dev/null' },
    dataDir: ownDir(home, 'data', NOBODY),
  }
}
