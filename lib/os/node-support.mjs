/** The release schedule of Node.js. In JavaScript, because the packaging script runs without a build. */

/** From this line, there is one a year, which has the year's number and becomes LTS. */
const FIRST_YEARLY_LINE = 27

/** The year in whose October a line becomes LTS. Undefined for the odd lines before 27, which never did. */
function findLtsYear(line) {
  if (line >= FIRST_YEARLY_LINE) return 2000 + line
  return line % 2 === 0 ? 2013 + line / 2 : undefined
}

/** An LTS line is maintained for two and a half years. */
export function findSupportProblem(version, now) {
  const today = now.toISOString().slice(0, 10)
  const year = findLtsYear(Number.parseInt(version, 10))
  if (year === undefined || today < `${year}-10`) return 'is not an LTS release'
  const endOfLife = `${year + 3}-04-30`
  return today > endOfLife ? `reached its end of life on ${endOfLife} and gets no security fixes` : undefined
}
