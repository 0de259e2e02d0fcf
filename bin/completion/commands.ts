/** Shell completion: the script generator and the hidden command that the scripts call. */
import { Argument, type Command } from 'commander'
import { withExamples } from '../cli/client/session.ts'
import { type Io, processIo } from '../cli/terminal/io.ts'
import { createOutput } from '../cli/terminal/output.ts'

const SHELLS = ['bash', 'zsh', 'fish'] as const

export function addCompletion(program: Command, io: Io = processIo): void {
  const command = program
    .command('completion')
    .description('print a shell completion script')
    .addArgument(new Argument('<shell>', 'the target shell').choices(SHELLS))
    .action(async (shell: (typeof SHELLS)[number]) => {
      const out = createOutput(io, () => undefined)
      await out.write(await scriptFor(shell, program))
      out.release()
    })
  withExamples(command, [
    'source <(flotilla completion bash)',
    'flotilla completion zsh > "$fpath[1]/_flotilla"',
    'flotilla completion fish > ~/.config/fish/completions/flotilla.fish',
  ])
  program
    .command('__complete', { hidden: true })
    .argument('[words...]')
    .allowUnknownOption()
    .action(async (words: string[]) => (await import('./complete.ts')).complete(program, io, words))
}

async function scriptFor(shell: (typeof SHELLS)[number], program: Command): Promise<string> {
  const { bashScript, describeProgram, fishScript, zshScript } = await import('./scripts.ts')
  const scripts = { bash: bashScript, zsh: zshScript, fish: fishScript }
  return scripts[shell](program.name(), describeProgram(program))
}
