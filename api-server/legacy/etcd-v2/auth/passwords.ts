/** Passwords are stored as scrypt hashes. Hashing is deliberately expensive, so its concurrency is limited. */
import { createHmac, randomBytes, type ScryptOptions, scrypt, timingSafeEqual } from 'node:crypto'
import { limiter } from '../../../../lib/async/limiter.ts'

/** Each hash takes 16 MiB and tens of milliseconds. Requests beyond the queue limit are rejected as busy. */
const COST = { N: 16_384, r: 8, p: 1, maxmem: 64 * 1024 * 1024 } as const
const MAX_CONCURRENT = 2
const MAX_WAITING = 500
const HASH_BYTES = 32

export interface Passwords {
  /** Both methods reject if the queue is full. */
  hash(password: Buffer): Promise<string>
  /** Caches a correct password per `owner`, so that a valid client pays for one hash only. */
  verify(owner: object, hashed: string, password: Buffer): Promise<boolean>
}

export function createPasswords(): Passwords {
  const limited = limiter(MAX_CONCURRENT, {
    maxWaiting: MAX_WAITING,
    overflowError: () => new Error('too many passwords are being checked'),
  })
  const secret = randomBytes(32)
  const right = new WeakMap<object, Buffer>()
  return {
    hash: async (password) => {
      const salt = randomBytes(16)
      const derived = await limited(() => derive(password, salt, COST))
      return ['scrypt', COST.N, COST.r, COST.p, salt.toString('base64'), derived.toString('base64')].join('$')
    },
    verify: async (owner, hashed, password) => {
      const digest = createHmac('sha256', secret).update(password).digest()
      const known = right.get(owner)
      if (known && timingSafeEqual(known, digest)) return true
      const [, N, r, p, salt = '', expected = ''] = hashed.split('$')
      const cost = { ...COST, N: Number(N), r: Number(r), p: Number(p) }
      const derived = await limited(() => derive(password, Buffer.from(salt, 'base64'), cost))
      const isRight = timingSafeEqual(derived, Buffer.from(expected, 'base64'))
      if (isRight) right.set(owner, digest)
      return isRight
    },
  }
}

function derive(password: Buffer, salt: Buffer, cost: ScryptOptions): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    scrypt(password, salt, HASH_BYTES, cost, (error, key) => (error ? reject(error) : resolve(key)))
  })
}
