/** Debian hosts that run only sshd, and a workstation with a built clone and its own SSH configuration. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { copyPackage, PACKAGE_ENV } from '../../support/builds/packages.ts'
import type { ShellResult } from '../../support/clients/manual.ts'
import { type DiskOptions, openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { commandPath } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

export const PASSWORD = 'c0rrect "horse" $battery'
export const SSH_PACKAGES = ['openssh-server', 'sudo']
const ROOT = resolve(import.meta.dirname, '../../..')
const TIMEOUT_MS = 600_000
/** `ssh` on the PATH only replaces ~/.ssh/config, which $HOME cannot move, and records its arguments. */
const setUpWorkstation = (product: string) => `set -e
ln -s ${ROOT}/{lib,bin,crds,api-server,controllers,node-agent,test,node_modules} .
cp -r ${ROOT}/{*.md,LICENSE,package*.json,docs} ${product}/{manifests,prebuilds} .
mkdir dist tools; cp -r ${product}/dist/{flotilla,*.js,*.txt,package.json,console,files} dist/
ssh-keygen -q -t ed25519 -N '' -f key
printf '%s\\n' "IdentityFile $PWD/key" 'IdentityAgent none' "UserKnownHostsFile $PWD/known_hosts" >ssh_config
printf '%s\\n' '#!/bin/sh' "echo \\"\\$*\\" >>$PWD/ssh.log" "exec ${commandPath('ssh')} -F $PWD/ssh_config \\"\\$@\\"" >tools/ssh
printf '%s\\n' '#!/bin/sh' "exec ${commandPath('scp')} -S $PWD/tools/ssh \\"\\$@\\"" >tools/scp
printf '%s\\n' '#!/bin/sh' "exec node $PWD/dist/flotilla.js \\"\\$@\\"" >tools/flotilla
chmod +x tools/*`
const setUpHost = (key: string) => `set -e; rm -f /root/*.deb
apt-get -qq install --no-install-recommends openssh-server sudo >/dev/null; systemctl start ssh
useradd -m -G sudo admin; echo 'admin:${PASSWORD}' | chpasswd
for home in /root /home/admin; do mkdir -p $home/.ssh; echo '${key}' >$home/.ssh/authorized_keys; done`

/** What a user types after the output has matched a pattern. */
export type Reply = readonly [RegExp, string]
export type SshHosts = Awaited<ReturnType<typeof openSshHosts>>

/** With `replies`, the command runs on a terminal. */
async function runIn(directory: string, command: string, replies?: readonly Reply[]): Promise<ShellResult> {
  const env = {
    PATH: `${directory}/tools:${process.env.PATH}`,
    SHELL: '/bin/bash',
    KUBECONFIG: join(directory, 'fleet.kubeconfig'),
    ...PACKAGE_ENV,
    PACKAGE_NODE: process.env.PACKAGE_NODE,
    npm_config_loglevel: 'silent',
    npm_config_update_notifier: 'false',
  }
  const [file = '', ...args] = replies
    ? ['script', '-qec', command, '/dev/null']
    : ['bash', '--norc', '-c', `exec 2>&1; ${command}`]
  const child = spawn(file, args, { cwd: directory, env, timeout: TIMEOUT_MS })
  const pending = [...(replies ?? [])]
  let output = ''
  let repliedAt = 0
  child.stdout.setEncoding('utf8').on('data', (chunk) => {
    output += chunk.replaceAll('\r', '')
    if (!pending[0]?.[0].test(output.slice(repliedAt))) return
    repliedAt = output.length
    child.stdin.write(pending.shift()?.[1])
  })
  const [code] = await once(child, 'close')
  return { code, output }
}

/** `repository` names the packages that apt can provide besides etcd, sshd and sudo. `product` has the build. */
export async function openSshHosts(repository: readonly string[] = [], product = ROOT, disks?: DiskOptions) {
  const directory = tempDir()
  const workstation = (command: string, replies?: readonly Reply[]) => runIn(directory, command, replies)
  const { code, output } = await workstation(setUpWorkstation(product))
  if (code !== 0) throw new Error(output)
  const hosts = await openDebianHosts({ repository: [...SSH_PACKAGES, ...repository], disks })
  const trust = async (name: string) => {
    const key = await hosts.on(name, 'cat /etc/ssh/ssh_host_ed25519_key.pub')
    appendFileSync(join(directory, 'known_hosts'), `${hosts.machine(name).address} ${key}\n`)
  }
  const register = async (name: string) => {
    appendFileSync(join(directory, 'ssh_config'), `Host ${name}\n  HostName ${hosts.machine(name).address}\n`)
    await trust(name)
  }
  return {
    ...hosts,
    directory,
    workstation,
    /** Gives the workstation, and no host, the result of `npm run package` from the cache. */
    providePackage: () => copyPackage(join(directory, 'dist/package'), directory),
    /** Adds the host's key to known_hosts. */
    trust,
    /** Lets `ssh` reach a host by its name, and trusts its key. */
    register,
    /** The address of the test's own host on a host's network. */
    gateway: (name: string): string => hosts.machine(name).address.replace(/\d+$/, '1'),
    async create(name: string) {
      await hosts.create(name)
      await hosts.on(name, setUpHost(readFileSync(join(directory, 'key.pub'), 'utf8').trim()))
      await register(name)
    },
  }
}
