/** br_netfilter: without it, traffic between pods of one machine bypasses Services and NetworkPolicies. */
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { run } from '../../lib/os/command.ts'
import { systemClock } from '../../lib/time/clock.ts'

const SETTING = '/proc/sys/net/bridge/bridge-nf-call-iptables'
const LOAD_EVERY_MS = 60_000

/** Shared by all callers, so that a kernel without the module is not asked for it in every round. */
let loading: { readonly sinceMs: number; readonly done: Promise<void> } | undefined

export const hasBridgeFilter = (): boolean => existsSync(SETTING)

/** Loads the module if necessary and turns filtering on. Rejects with a message for the user. */
export async function ensureBridgeFilter(): Promise<void> {
  if (!hasBridgeFilter()) {
    const nowMs = systemClock.monotonicMs()
    if (loading === undefined || nowMs - loading.sinceMs > LOAD_EVERY_MS) loading = { sinceMs: nowMs, done: load() }
    await loading.done
    if (!hasBridgeFilter())
      throw new Error(
        'the kernel module br_netfilter is not loaded, so Services and NetworkPolicies do not work between pods of this machine; run "modprobe br_netfilter"',
      )
  }
  loading = undefined
  if ((await readFile(SETTING, 'utf8')).trim() === '1') return
  await writeFile(SETTING, '1').catch((cause: unknown) => {
    const message = 'bridged traffic bypasses Services and NetworkPolicies'
    throw new Error(`${message}; run "sysctl net.bridge.bridge-nf-call-iptables=1"`, { cause })
  })
}

/** The installed service may not load modules itself, so it asks systemd. The caller checks the result. */
async function load(): Promise<void> {
  await run('modprobe', ['br_netfilter']).catch(() => undefined)
  if (!hasBridgeFilter()) await run('systemctl', ['restart', 'modprobe@br_netfilter.service']).catch(() => undefined)
}
