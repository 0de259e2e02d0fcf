/** The YAML file that customizes an image. */
import { readFile } from 'node:fs/promises'
import { dirname, posix, resolve } from 'node:path'
import * as z from 'zod'
import { toDotPath } from 'zod/v4/core'
import { yamlToJson } from '../../../lib/encoding/yaml.ts'
import { describeFileError } from '../../cli/terminal/failure.ts'
import { bytesOf, GIB, MIB } from '../options.ts'

/** Other file systems are mounted there, which would hide the file. */
const HIDDEN = /^\/(?:boot|dev|media|proc|run|sys|tmp|var\/run|var\/lock)(?:\/|$)/

/** GRUB reads them from a block of 1024 bytes, which also holds our own. */
const MAX_ARGUMENTS_LENGTH = 700

const path = z
  .string()
  .refine((text) => text.startsWith('/') && !text.endsWith('/'), 'must be the absolute path of a file')
  .transform((text) => posix.normalize(text))
  .refine((text) => !HIDDEN.test(text), 'is in a directory that is not part of the image')

/** YAML reads 0644 as an octal number, and "0644" as a string. */
const mode = z
  .unknown()
  .transform((value) => (typeof value === 'string' && /^[0-7]{3,4}$/.test(value) ? Number.parseInt(value, 8) : value))
  .refine(
    (value): value is number => Number.isInteger(value) && Number(value) >= 0 && Number(value) <= 0o777,
    'must be an octal mode up to "0777", such as "0644"',
  )

const file = z
  .strictObject({ path, content: z.string().optional(), source: z.string().optional(), mode: mode.default(0o644) })
  .refine(({ content, source }) => (content === undefined) !== (source === undefined), 'needs either content or source')

const unit = z
  .strictObject({
    name: z.string().regex(/^\w[\w:@.\\-]{0,200}\.[a-z]{4,9}$/, 'must be a unit name, such as backup.service'),
    content: z.string().optional(),
    enable: z.boolean().optional(),
    mask: z.boolean().optional(),
  })
  .refine(({ enable, mask }) => !(enable && mask), 'cannot be both enabled and masked')

/** Quotes would end the string in GRUB's script. */
const kernelArgument = z
  .string()
  .regex(/^[!#-&(-[\]-~]+$/, 'must be one argument without spaces, quotes or backslashes')

const schema = z.strictObject({
  kernel: z.enum(['cloud', 'bare-metal']).default('cloud'),
  kernelArguments: z
    .array(kernelArgument.refine((text) => !/^(?:(?:root|rauc\.slot)=|--$)/.test(text), 'conflicts with the boot menu'))
    .refine((all) => all.join(' ').length <= MAX_ARGUMENTS_LENGTH, `must fit in ${MAX_ARGUMENTS_LENGTH} characters`)
    .default([]),
  packages: z.array(z.string().regex(/^[a-z0-9][a-z0-9+.-]+$/, 'must be the name of a Debian package')).default([]),
  files: z.array(file).default([]),
  units: z.array(unit).default([]),
  metadataService: z
    .strictObject({
      type: z.enum(['ec2', 'openstack', 'hetzner', 'digitalocean']),
      url: kernelArgument.pipe(z.url({ protocol: /^https?$/ })),
    })
    .optional(),
  slotSize: z
    .string()
    .transform((text) => bytesOf(text) ?? 0)
    .refine((bytes) => bytes >= 256 * MIB && bytes <= 64 * GIB, 'must be a size from 256M to 64G')
    .default(GIB),
})

export interface ImageFile {
  readonly path: string
  readonly content: string | Buffer
  readonly mode: number
}

export type ImageConfig = Omit<z.output<typeof schema>, 'files'> & { readonly files: readonly ImageFile[] }

/** Returns the defaults if there is no file. Rejects with every problem in the file. */
export async function loadConfig(configFile: string | undefined): Promise<ImageConfig> {
  if (configFile === undefined) return { ...schema.parse({}), files: [] }
  const parsed = schema.safeParse(parseYaml(configFile, (await read(configFile)).toString()))
  if (!parsed.success) {
    const problems = parsed.error.issues.map(({ path: at, message }) =>
      [toDotPath(at), message].filter(Boolean).join(': '),
    )
    throw new Error(`${configFile} is not a valid image configuration:\n  ${problems.join('\n  ')}`)
  }
  const files = parsed.data.files.map(async ({ path: target, content, source = '', mode: bits }) => ({
    path: target,
    content: content ?? (await read(resolve(dirname(configFile), source))),
    mode: Number(bits),
  }))
  return { ...parsed.data, files: await Promise.all(files) }
}

function parseYaml(name: string, text: string): unknown {
  try {
    const [document = '{}', ...others] = yamlToJson(text)
    if (others.length > 0) throw new Error('expected one document')
    return JSON.parse(document)
  } catch (cause) {
    throw new Error(`${name} is not valid YAML: ${(cause as Error).message}`)
  }
}

function read(name: string): Promise<Buffer> {
  return readFile(name).catch((error) => {
    throw new Error(`cannot read ${name}: ${describeFileError(error)}`)
  })
}
