/** A kubectl wrapper for one Flotilla instance that returns the output or throws the error message. */
import type { Test } from 'uvu'
import type { RunningProcess } from '../processes/process.ts'
import { scenario } from '../scenario.ts'
import type { Kubectl, KubectlResult, KubectlRunOptions } from './kubectl.ts'

export interface BoundKubectl {
  readonly version: Kubectl['version']
  /** Returns the output, or rejects with the error message on a nonzero exit code. */
  (...args: readonly string[]): Promise<string>
  /** Runs kubectl with the given standard input. */
  given(input: string, ...args: readonly string[]): Promise<string>
  /** Runs kubectl with an editor that applies a sed script. */
  edited(script: string, ...args: readonly string[]): Promise<string>
  /** Returns the result regardless of the exit code. */
  ends(...args: readonly string[]): Promise<KubectlResult>
  start(...args: readonly string[]): Promise<RunningProcess>
  /** Rows of the table that `get` prints, each by the (lower-case) names of its columns. */
  rows(...args: readonly string[]): Promise<readonly Readonly<Record<string, string>>[]>
}

type Given = Pick<KubectlRunOptions, 'input' | 'editor'>

/** `kubeconfig` is evaluated for each command, because the server starts after the tests are declared. */
export function bindKubectl(kubectl: Kubectl, kubeconfig: () => string): BoundKubectl {
  const ends = (args: readonly string[], options: Given = {}) =>
    kubectl.run(args, { kubeconfig: kubeconfig(), ...options })
  async function succeeds(args: readonly string[], options?: Given): Promise<string> {
    const { code, stdout, stderr } = await ends(args, options)
    if (code !== 0) throw new Error(`kubectl ${args.join(' ')} exited with ${code}: ${stderr}${stdout}`)
    return stdout.trim()
  }
  return Object.assign((...args: readonly string[]) => succeeds(args), {
    version: kubectl.version,
    given: (input: string, ...args: readonly string[]) => succeeds(args, { input }),
    edited: (script: string, ...args: readonly string[]) => succeeds(args, { editor: `sed -i '${script}'` }),
    ends: (...args: readonly string[]) => ends(args),
    start: (...args: readonly string[]) => kubectl.start(args, { kubeconfig: kubeconfig() }),
    rows: async (...args: readonly string[]) => parseTableRows(await succeeds(args)),
  })
}

/** Splits cells at the header's column offsets, because a cell can be empty or contain spaces. */
export function parseTableRows(table: string): Record<string, string>[] {
  const [header = '', ...lines] = table.split('\n')
  const columns = [...header.matchAll(/\S+(?: \S+)*/g)].map((match) => ({ name: match[0], from: match.index }))
  return lines.map((line) =>
    Object.fromEntries(
      columns.map(({ name, from }, i) => [name.toLowerCase(), line.slice(from, columns[i + 1]?.from).trim()]),
    ),
  )
}

type KubectlStep = (kubectl: BoundKubectl) => Promise<void>

export interface KubectlScenario {
  /** Adds a step that builds on the earlier ones, and runs once for each available kubectl. */
  step(title: string, run: KubectlStep): void
  /** Declares all steps for one kubectl, then for the next. */
  declare(kubeconfig: () => string): void
}

export function createKubectlScenario(test: Test, clients: readonly Kubectl[]): KubectlScenario {
  const steps: (readonly [title: string, run: KubectlStep])[] = []
  return {
    step: (title, run) => void steps.push([title, run]),
    declare: (kubeconfig) => {
      for (const client of clients) {
        const [kubectl, step] = [bindKubectl(client, kubeconfig), scenario(test)]
        for (const [title, run] of steps) step(`${title} (kubectl ${client.version})`, () => run(kubectl))
      }
    },
  }
}
