/** Users of a test server or fleet, created as an administrator would create them. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { runCommand } from '../clients/cli.ts'
import { tempDir } from '../temp-dir.ts'

/** Can be passed as the options of `runCommand` and `Kubectl.run`. */
export interface TestUser {
  readonly name: string
  readonly kubeconfig: string
}

export interface Grant {
  readonly role: string
  /** An existing namespace, which becomes the kubeconfig's default. Without it, the role applies to the whole fleet. */
  readonly namespace?: string | undefined
}

type Administrator = Pick<TestUser, 'kubeconfig'>

export async function createUser(admin: Administrator, name: string, { role, namespace }: Grant): Promise<TestUser> {
  const scope = namespace === undefined ? [] : ['--namespace', namespace]
  const content = await runOrThrow(admin, ['user', 'create', name, '--role', role, ...scope])
  const kubeconfig = join(tempDir(), 'kubeconfig')
  await writeFile(kubeconfig, content, { mode: 0o600 })
  return { name, kubeconfig }
}

/** Creates the namespace `name` with the baseline level, and a user of that name with the role `edit` in it. */
export async function createTenant(admin: Administrator, name: string): Promise<TestUser> {
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels: { [ENFORCE_LABEL]: 'baseline' } } }
  await runOrThrow(admin, ['apply', '-f', '-'], JSON.stringify(namespace))
  return createUser(admin, name, { role: 'edit', namespace: name })
}

async function runOrThrow({ kubeconfig }: Administrator, args: readonly string[], stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args, { kubeconfig, stdin })
  if (code !== 0) throw new Error(`flotilla ${args.join(' ')} exited with ${code}: ${stderr}`)
  return stdout
}
