// Uploads of the host's page. They go through the socket, which has the host's token. The limits are those of files.go and show/scale.go.
import { name, t, topic } from "./common.js";

const CHUNK_BYTES = 32 << 10;
const MAX_PICTURE_BYTES = 512 << 10;
const MAX_FILE_BYTES = 16 << 20;
const MAX_SIDE = 1600; // pixels

/** Returns the file's id. It is random, so it says nothing about the file, and nobody can guess it. */
export async function uploadFile(game, blob, picture = false) {
  if (blob.size > MAX_FILE_BYTES) throw new Error(t("fileTooLarge"));

  const file = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const bytes = new Uint8Array(await blob.arrayBuffer());
  const count = Math.max(1, Math.ceil(bytes.length / CHUNK_BYTES));
  for (let index = 0; index < count; index++) {
    const data = btoa(String.fromCharCode(...bytes.subarray(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES)));
    await game.call(topic, "upload", { file, index, count, data, picture });
  }
  return file;
}

/** Returns the picture's address, and a warning if an animation was lost. */
export async function uploadPicture(game, file, maxSide = MAX_SIDE) {
  const scaled = await scalePicture(file, maxSide);
  const path = `../pictures/${await uploadFile(game, scaled, true)}`;
  const address = name.includes("..") ? new URL(path, location.href).href : path; // the nodes of an island do not have the hub's files
  return { address, warning: file.type === "image/gif" && scaled !== file ? t("firstFrameOnly", { name: file.name }) : "" };
}

// A small drawing stays as it is. A photo never does, because its metadata may say what it shows and where it was taken.
// A picture from a downloaded quiz has been through this already.
async function scalePicture(file, maxSide) {
  const image = await decodePicture(file);
  const side = Math.max(image.width, image.height, 1);
  const isPlain = file.isScaled || /^image\/(png|gif|webp)$/.test(file.type);
  if (isPlain && side <= maxSide && file.size <= MAX_PICTURE_BYTES) return file;

  const largest = file.type === "image/svg+xml" ? Infinity : 1;
  for (let factor = Math.min(largest, maxSide / side); ; factor *= 0.75) {
    const [width, height] = [image.width, image.height].map((length) => Math.max(1, Math.round(length * factor)));
    const canvas = Object.assign(document.createElement("canvas"), { width, height });
    const context = Object.assign(canvas.getContext("2d"), { fillStyle: "#fff", imageSmoothingQuality: "high" });
    context.fillRect(0, 0, width, height);
    context.drawImage(image, 0, 0, width, height);
    const scaled = await new Promise((resolve) => canvas.toBlob(resolve, "image/jpeg", 0.8));
    if (scaled.size <= MAX_PICTURE_BYTES) return scaled;
  }
}

function decodePicture(file) {
  const image = new Image();
  return new Promise((resolve, reject) => {
    image.onload = () => resolve(image);
    image.onerror = () => reject(new Error(t("badPicture", { name: file.name })));
    image.src = URL.createObjectURL(file);
  }).finally(() => URL.revokeObjectURL(image.src));
}

/** Lets the server read an uploaded file. Returns {show, defaults, warnings?, error?, table?, doubt?}, see show/import.go. */
export async function importQuestions({ id, name, columns = [], hasHeadings, answers = "", draw = 0 }, seconds = 0) {
  const query = new URLSearchParams({ name, seconds, answers, draw });
  for (const column of columns) query.append("column", column);
  if (hasHeadings) query.set("headings", "");
  const answer = await fetch(`import/${id}?${query}`);
  if (!answer.ok) throw new Error(t("cannotImport", { reason: (await answer.text()).slice(0, 200) }));
  return answer.json();
}
