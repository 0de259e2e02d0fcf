/** Creates the WireGuard device, and reads and writes its configuration with `wg`. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { CHOOSE_PORT_HINT } from '../../../lib/domain/network/wireguard-switch.ts'
import { type CommandResult, run, runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { WIREGUARD_DEVICE } from '../names.ts'
import type { Key } from './key.ts'
import type { ObservedDevice, ObservedPeer } from './plan.ts'

const NONE = '(none)'
const NO_DRIVER = `the kernel has no WireGuard and wireguard-go is not installed; ${installAdvice('wireguard-go')}`
const COMMAND_NOT_FOUND = 127
/** Creates and configures the device $0. wireguard-go exits when its device is deleted. */
const TRIAL = `set -e
ip link add "$0" type wireguard 2>/dev/null || wireguard-go "$0"
trap 'ip link delete "$0"' EXIT
wg genkey | wg set "$0" private-key /dev/stdin`
/**
 * Runs `wg` with the content of the file $0 as its input, and with pipes for all streams. Ubuntu's AppArmor profile
 * allows it no key file outside /etc/wireguard and has no rule for Unix sockets, which Node.js gives to its children.
 */
const WG_WITH_PIPES = `read -r key <"$0"
output=$(echo "$key" | wg "$@" 2>&1)
status=$?
printf %s "$output"
exit $status`

/** Error messages are in `stdout` too. */
function runWg(args: readonly string[], inputFile = '/dev/null'): Promise<CommandResult> {
  return run('sh', ['-c', WG_WITH_PIPES, inputFile, ...args], { what: 'wg' })
}

const isInstalled = (program: string): boolean =>
  (toolEnv.PATH ?? '').split(':').some((directory) => existsSync(join(directory, program)))

export const hasDevice = (): boolean => existsSync(`/proc/sys/net/ipv4/conf/${WIREGUARD_DEVICE}`)

/** Undefined if `wg` is installed. */
export function findMissingTool(): string | undefined {
  return isInstalled('wg') ? undefined : `wg is not installed; ${installAdvice('wireguard-tools')}`
}

/** Cached, because the kernel changes only with a reboot. */
let hasKernelModule: Promise<boolean> | undefined

/** A prediction that loads no module; `tryDevice` is conclusive. */
export async function findMissingDriver(): Promise<string | undefined> {
  if (existsSync('/sys/module/wireguard') || isInstalled('wireguard-go')) return undefined
  hasKernelModule ??= run('modprobe', ['--dry-run', 'wireguard']).then(
    ({ code }) => code === 0,
    () => false,
  )
  return (await hasKernelModule) ? undefined : NO_DRIVER
}

/** Sets up a device in a temporary network namespace. Resolves with the cause if that fails. */
export async function tryDevice(): Promise<string | undefined> {
  try {
    const { code, stderr } = await run('unshare', ['--net', 'sh', '-c', TRIAL, 'flotilla-trial'])
    if (code === 0) return undefined
    if (code === COMMAND_NOT_FOUND) return NO_DRIVER
    // Skips wireguard-go's banner. Its log, on stdout, has timestamps that would change the report at each attempt.
    const cause = stderr.split('\n').findLast((line) => /^[a-z]/i.test(line))
    return `a trial WireGuard device failed: ${cause ?? `wg or wireguard-go exited with status ${code}; the latter needs /dev/net/tun`}`
  } catch (error) {
    return `a trial WireGuard device failed: ${errorMessage(error)}`
  }
}

/** Prefers the kernel's device. Resolves with whether it was created. */
export async function ensureDevice(): Promise<boolean> {
  const missing = findMissingTool()
  if (missing) throw new Error(missing)
  if (hasDevice()) return false
  if ((await run('ip', ['link', 'add', WIREGUARD_DEVICE, 'type', 'wireguard'])).code === 0) return true
  if (!isInstalled('wireguard-go')) throw new Error(NO_DRIVER)
  // It forks into the background and exits when its device is deleted. In its own scope it outlives the agent's service.
  const scope = ['--scope', '--collect', '--quiet', '--description=Flotilla pod network (wireguard-go)']
  // Otherwise a shutdown would stop it before the pods.
  scope.push('--property=DefaultDependencies=no')
  if (existsSync('/run/systemd/system')) await runOrThrow('systemd-run', [...scope, 'wireguard-go', WIREGUARD_DEVICE])
  else await runOrThrow('wireguard-go', [WIREGUARD_DEVICE])
  return true
}

export async function readDevice(): Promise<ObservedDevice> {
  const { code, stdout: dump } = await runWg(['show', WIREGUARD_DEVICE, 'dump'])
  // A partial dump would contain the private key.
  if (code !== 0) throw new Error(`"wg show ${WIREGUARD_DEVICE}" failed with exit status ${code}`)
  const [[, publicKey = '', port] = [], ...rows] = dump
    .trim()
    .split('\n')
    .map((line) => line.split('\t'))
  const peers = rows.map(([key = '', , endpoint, allowed = NONE, handshake, received]): [string, ObservedPeer] => [
    key,
    {
      endpoint: endpoint === NONE ? undefined : endpoint,
      allowedIPs: allowed === NONE ? [] : allowed.split(','),
      handshakeAtS: Number(handshake),
      receivedBytes: Number(received),
    },
  ])
  return { publicKey, port: Number(port), peers: new Map(peers) }
}

export async function configureDevice(args: readonly string[], { privateKeyFile }: Key): Promise<void> {
  if (args.length === 0) return
  const { code, stdout } = await runWg(['set', WIREGUARD_DEVICE, ...args], privateKeyFile)
  if (code === 0) return
  const isPortTaken = stdout.includes('in use')
  throw new Error(isPortTaken ? `its UDP port is in use; ${CHOOSE_PORT_HINT}` : stdout)
}
