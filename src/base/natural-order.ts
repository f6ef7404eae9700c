/** Sorts names as people count: web-2 comes before web-10. */

const [ZERO, NINE] = [48, 57];

/** Only equal texts compare as equal. `Intl.Collator` would be too slow to sort 100,000 names in one request. */
export function compareNaturally(left: string, right: string): number {
  let index = 0;
  while (index < left.length && left.charCodeAt(index) === right.charCodeAt(index)) index++;
  const [leftDigits, rightDigits] = [countDigits(left, index), countDigits(right, index)];
  const isInNumber = (leftDigits > 0 && rightDigits > 0) || isDigit(left, index - 1);
  if (isInNumber && leftDigits !== rightDigits) return leftDigits - rightDigits;
  return left === right ? 0 : left < right ? -1 : 1;
}

function countDigits(text: string, start: number): number {
  let end = start;
  while (isDigit(text, end)) end++;
  return end - start;
}

function isDigit(text: string, index: number): boolean {
  const code = text.charCodeAt(index);
  return code >= ZERO && code <= NINE;
}
