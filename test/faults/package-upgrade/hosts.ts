/** Debian hosts with the packages of variants.sh and of earlier releases in /opt/packages/all. */
import { copyFile, cp } from 'node:fs/promises'
import { basename, join } from 'node:path'
import * as assert from 'uvu/assert'
import { buildOnce, digestFiles } from '../../support/builds/cache.ts'
import {
  buildPackage,
  buildReleasePackage,
  findDebianPackage,
  type ReleaseVersion,
  runBuild,
} from '../../support/builds/packages.ts'
import { openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { until } from '../../support/until.ts'

export const PACKAGES = '/opt/packages/all'
export const WAIT_TIMEOUT_MS = 60_000
/** All hosts share the cores of one. */
export const LEASE = '--lease-duration 2m'

async function buildVariants(): Promise<string> {
  const current = await buildPackage()
  const inputs = [basename(current), digestFiles(import.meta.dirname, ['variants.sh'])]
  return buildOnce({ kind: 'package-variants', inputs }, async (output) => {
    await copyFile(findDebianPackage(current), join(output, 'current.deb'))
    await runBuild('./variants.sh', import.meta.dirname, output)
  })
}

async function copyPackages(target: string, releases: readonly ReleaseVersion[]): Promise<void> {
  await cp(await buildVariants(), target, { recursive: true })
  for (const version of releases) {
    const release = await buildReleasePackage(version)
    await copyFile(findDebianPackage(release), join(target, `${version}.deb`))
  }
}

export type UpgradeHosts = Awaited<ReturnType<typeof openUpgradeHosts>>

export async function openUpgradeHosts(repository: readonly string[] = []) {
  const hosts = await openDebianHosts({ repository })
  const { on } = hosts
  const joinLine = async (server: string, options = '') =>
    /^flotilla join .*$/m.exec(await on(server, `flotilla token create ${options}`))?.[0] ?? 'false'
  /** Runs a command that may fail, and may take minutes. */
  async function attempt(name: string, command: string) {
    const script = `exec 2>&1; cd /root; export KUBECONFIG=/var/lib/flotilla/kubeconfig; ${command}`
    const { code, stdout } = await hosts.machine(name).exec(['bash', '-c', script], { timeoutMs: 900_000 })
    return { code, output: stdout }
  }
  return {
    ...hosts,
    /** The hosts can install each of `releases` from VERSION.deb. */
    async createAll(names: readonly string[], releases: readonly ReleaseVersion[] = []) {
      await copyPackages(join(hosts.packages, 'all'), releases)
      await Promise.all(names.map(hosts.create))
    },
    /** The path of a host's file for this process. */
    path: (name: string, file: string) => `/proc/${hosts.machine(name).pid()}/root${file}`,
    joinLine,
    attempt,
    /** Runs a command, and asserts its exit code and output. */
    async expect(name: string, command: string, expectedCode: number, expectedOutput: RegExp) {
      const { code, output } = await attempt(name, command)
      assert.match(output, expectedOutput, output)
      assert.is(code, expectedCode, output)
    },
    async installServers([first = '', ...others]: readonly string[]) {
      await on(first, `flotilla install server --cluster-init ${LEASE}`)
      for (const name of others) {
        await on(name, 'echo FLOTILLA_LEASE_DURATION=2m | tee /etc/flotilla/{server,controllers}.env')
        await on(name, await joinLine(first, '--server'))
      }
    },
    versions: (names: readonly string[]) =>
      Promise.all(names.map((name) => on(name, `dpkg-query -W -f '\${Version} \${db:Status-Status}' flotilla`))),
    pids: (name: string, services: string) => on(name, `systemctl show -P MainPID ${services}`),
    /** Waits until the host has finished an upgrade, and returns its result. */
    result: (name: string) =>
      until(
        () => on(name, '[ ! -e /etc/systemd/system/flotilla-upgrade.service ] && cat /var/lib/flotilla-upgrade/result'),
        {
          what: `the result of ${name}`,
          timeoutMs: WAIT_TIMEOUT_MS,
        },
      ),
  }
}

/** Runs `command`, and sends it `signal` as soon as it prints `text`. */
export const signalAt = (text: string, signal: string, command: string) => `set -m; ${command} >output 2>&1 &
until grep -qs '${text}' output || ! kill -0 $! 2>/dev/null; do sleep 0.1; done
kill -${signal} $!; wait $!; code=$?; cat output; rm output; exit $code`
