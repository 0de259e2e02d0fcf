/** Kubernetes quantities (`1500m`, `64Mi`, `1e3`) as numbers. */

const SUFFIXES: Readonly<Record<string, number>> = {
  n: 1e-9,
  u: 1e-6,
  m: 1e-3,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  E: 1e18,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
  Pi: 2 ** 50,
  Ei: 2 ** 60,
}

/** Returns NaN for an invalid quantity. */
export function quantityNumber(quantity: unknown): number {
  const [, number, suffix = ''] = /^([+-]?[\d.]+(?:[eE][+-]?\d+)?)([A-Za-z]*)$/.exec(String(quantity)) ?? []
  const amount = Number(number) * (SUFFIXES[suffix] ?? (suffix === '' ? 1 : Number.NaN))
  if (Number.isInteger(amount) && amount > 0 && amount < 1e15) return amount
  // Avoids floating-point results such as 100.00000000000001 for 0.1 × 1e3, which would be rounded up.
  return Number(amount.toPrecision(15))
}

/**
 * Returns Kubernetes' error message for an invalid request or limit, or undefined. Only CPU may be fractional. Other
 * fractions are likely typos (`512m` bytes for `512M`), except that the remainder of a value such as `0.1Gi` is
 * rounded.
 */
export function checkResourceAmount(resource: string, quantity: unknown): string | undefined {
  const amount = quantityNumber(quantity)
  if (amount < 0) return 'must be greater than or equal to 0'
  const isInParts = resource !== 'cpu' && !Number.isInteger(amount) && !/[kMGTPEi]$/.test(String(quantity))
  return isInParts ? 'must be an integer' : undefined
}

const QUANTITY = /^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d{1,3})|([KMGTPE]i)|([numkMGTPE]))?$/
/** The usual spellings, which need no arithmetic. */
const ALREADY_CANONICAL = /^[1-9]\d{0,2}(?:[mkMGT]|[KMGT]i)?$/
/** Longer numbers are left as written: the arithmetic is quadratic in their length. */
const MAX_DIGITS = 100
const BINARY = ['', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei']
/** Suffixes in steps of 1000, starting at 10^-9. */
const DECIMAL = ['n', 'u', 'm', '', 'k', 'M', 'G', 'T', 'P', 'E']

/**
 * Returns Kubernetes' canonical form: `0.5` → `500m`, `1024Mi` → `1Gi`, 1000 → `1k`. Invalid input is returned
 * unchanged.
 */
export function canonicalQuantity(quantity: unknown): unknown {
  if (typeof quantity === 'string' && ALREADY_CANONICAL.test(quantity)) return quantity
  if (!['string', 'number', 'bigint'].includes(typeof quantity)) return quantity
  const [, sign, whole = '', part = '', exponent, binary, decimal = ''] = QUANTITY.exec(String(quantity).trim()) ?? []
  if (sign === undefined || whole + part === '' || whole.length + part.length > MAX_DIGITS) return quantity
  const factor = binary === undefined ? 1n : 1024n ** BigInt(BINARY.indexOf(binary))
  const power =
    binary === undefined && exponent === undefined ? 3 * (DECIMAL.indexOf(decimal) - 3) : Number(exponent ?? 0)
  const [amount, tens] = roundedUp(BigInt(whole + part) * factor, power - part.length)
  if (amount === 0n) return '0'
  const minus = sign === '-' ? '-' : ''
  if (binary !== undefined && tens >= 0) {
    const bytes = amount * 10n ** BigInt(tens)
    if (bytes >= 1024n) return minus + inUnits(bytes, 1024n, BINARY)
  }
  return minus + inThousands(amount, tens, exponent !== undefined)
}

const FINEST = -9

/** Rounds `amount` × 10^`tens` up to a multiple of 10^-9 and strips trailing zeros. */
function roundedUp(amount: bigint, tens: number): readonly [bigint, number] {
  let [left, power] = [amount, tens]
  if (power < FINEST) {
    const finer = 10n ** BigInt(FINEST - power)
    left = (left + finer - 1n) / finer
    power = FINEST
  }
  while (left !== 0n && left % 10n === 0n) {
    left /= 10n
    power++
  }
  return [left, power]
}

function inUnits(amount: bigint, unit: bigint, names: readonly string[]): string {
  let [left, at] = [amount, 0]
  while (left % unit === 0n && at < names.length - 1) {
    left /= unit
    at++
  }
  return `${left}${names[at]}`
}

function inThousands(amount: bigint, tens: number, asExponent: boolean): string {
  const most = asExponent ? tens : Math.min(tens, 18)
  const power = Math.floor(most / 3) * 3
  const digits = amount * 10n ** BigInt(tens - power)
  return `${digits}${asExponent ? (power === 0 ? '' : `e${power}`) : DECIMAL[power / 3 + 3]}`
}
