/** What upgrade-host.sh reports about a host. The output is validated, because a host may be broken or compromised. */
import * as z from 'zod'

const MAX_MESSAGE_LENGTH = 4_000

const Text = z.string().max(256)
const Words = z
  .string()
  .default('')
  .transform((list) => list.split(' ').filter(Boolean))

const Installation = z.object({
  version: Text,
  /** Compares with `DebianPackage.build`. */
  build: Text,
  /** Of the installed version, relative to the wanted one. */
  order: z.enum(['older', 'same', 'newer']),
  /** dpkg's Status field, such as `install ok installed`. */
  status: Text,
  architecture: Text,
  store: z.enum(['embedded', 'etcd']),
  /** The store formats of the package, such as `embedded=4 etcd=2`. Empty before 0.3.0. */
  formats: Text,
  /** The package's controllers can run an upgrade. */
  hasController: Text.transform((value) => value === 'yes'),
})
export type Installation = Readonly<z.infer<typeof Installation>>

const Attempt = z.object({
  id: Text,
  /** `unchanged`: dpkg never ran. `failed`: the host is unhealthy and could not roll back. */
  state: z.enum(['running', 'upgraded', 'unchanged', 'rolled-back', 'failed']),
  /** The cause of a failure. It may have several lines and control characters. */
  message: z.string().transform((text) => text.trim().slice(0, MAX_MESSAGE_LENGTH)),
})
export type Attempt = Readonly<z.infer<typeof Attempt>>

const Facts = z.object({
  hostname: Text,
  addresses: Words,
  /** Flotilla's systemd services that are running or restarting. */
  services: Words,
  /** An upgrade is in progress, so the installed package is not confirmed and may be rolled back. */
  isBusy: z.stringbool().default(false),
  /** The SHA-256 digests of the stored packages. */
  packages: Words,
  /** Set only if the services run from the Debian package. */
  installed: Installation.optional(),
  /** An attempt of a 0.3.0 client has no ID, and shows only in `isBusy`. */
  lastAttempt: Attempt.optional(),
})
export type Facts = Readonly<z.infer<typeof Facts>>

/** Parses the output of `inspect`. Throws if it is invalid. */
export function parseFacts(output: string): Facts {
  const fields = parseFields(output)
  const installed = fields.version === undefined ? undefined : fields
  return validate(Facts, { ...fields, installed, lastAttempt: parseAttempt(output) })
}

/** Returns undefined if the output reports no attempt. Throws if it is invalid. */
export function parseAttempt(output: string): Attempt | undefined {
  const { attempt, state, message = '' } = parseFields(output)
  if (attempt === undefined) return undefined
  return validate(Attempt, { id: attempt, state, message: Buffer.from(message, 'base64').toString() })
}

function parseFields(output: string): Partial<Record<string, string>> {
  const matches = [...output.matchAll(/^(\w+)=(.*)$/gm)]
  return Object.fromEntries(matches.map(([, name, value]) => [name, value]))
}

function validate<T>(schema: z.ZodType<T>, fields: object): T {
  const { data, error } = schema.safeParse(fields)
  if (error) throw new Error(`the host reported an invalid ${error.issues[0]?.path.join('.')}`)
  return data
}
