// The editor on the host's page. It has either the questions of the open show, whose room takes each change at once, or a draft of the
// next show. The draft stays in this browser until the host opens its lobby.
import { $, addTexts, dotted, element, isNew, letters, name, openStore, sleep, t, topic, write } from "./common.js";
import { editorLanguages } from "./editor-texts.js";
import { downloadResults, fetchQuestions } from "./results.js";
import { importQuestions, uploadFile, uploadPicture } from "./upload.js";

const DEFAULT_SECONDS = 20;
const DOUBLE_TAP_MS = 500;
const MAX_WARNINGS = 100; // that the room keeps
const MAX_WARNING_BYTES = 400;
const COLUMN_MEANINGS = ["", "question", "choice", "right", "correct", "time", "explanation", "picture", "alt"];
// For a show that no command has prepared. They are those of "gamed show start".
const DEFAULT_SETTINGS = {
  kind: "points", prize: 0, pause: 3, manual: true, approval: true, export: true, lobby: true, filter: true, read: 3, auto_close: true,
};

const store = openStore("localStorage");
const draftKey = `draft ${name}`;
let game;
let status;
let live = null; // the answer to "questions"
let draft = JSON.parse(store.get(draftKey)); // {settings, questions, warnings}, or null
let table = null; // {id, name, pictures}: an uploaded table whose columns the host chooses
let edited = null; // {index, version, picture}: the question in the form

const isRunning = () => !["lobby", "over"].includes(status.stage.phase);
const isDrafting = () => Boolean(draft) && !isRunning();
const shownList = () => (isDrafting() ? draft : live);
const rightChoicesOf = (question) => (question.poll ? [] : question.answers || [question.answer]);
const lacksPicture = ({ picture }) => Boolean(picture) && !/:\/\/|^data:|^\.\.\/pictures\/[0-9a-f]{32}$/.test(picture);

addTexts(editorLanguages);
for (const e of document.querySelectorAll("[data-editor-text]")) e.textContent = t(e.dataset.editorText);

/** Follows the host's status. The editor opens by itself only when there is no show: it has the solutions, and may be projected. */
export function drawEditor(connection, now) {
  game = connection;
  status = now;
  const { phase, of, q, opened_at, finishing } = status.stage;
  write("edit", t(phase === "over" ? "nextShow" : "allQuestions"));
  $("edit").classList.toggle("go", phase === "over" || !of);
  if (!isNew("editor", phase, of, q, opened_at, finishing)) return;

  if (!of) $("edit").click();
  else if (draft && !draft.isChanged && phase === "lobby") $("editor").close(); // a command has opened a show
  else if ($("editor").open && !$("editorBody").disabled) reloadQuestions().then(drawList, console.error);
}

async function reloadQuestions() {
  live = await fetchQuestions(game);
}

// Runs one action at a time, so that a second tap does nothing.
async function perform(action, noteID = "editorNote") {
  const fieldsets = [$("editorBody"), $("questionBody")];
  if (fieldsets[0].disabled) return;

  for (const fieldset of fieldsets) fieldset.disabled = true;
  write(noteID, t("working"));
  try {
    write(noteID, await action());
  } catch (error) {
    write(noteID, error.code ? t("refused", { reason: error.message }) : error.message);
    $(noteID).scrollIntoView({ block: "nearest" });
  }

  for (const fieldset of fieldsets) fieldset.disabled = false;
  saveDraft();
  if (live) drawList();
}

function saveDraft() {
  store.set(draftKey, draft?.isChanged ? JSON.stringify(draft) : null);
}

function newDraft(questions = []) {
  return { settings: { ...(live.settings || DEFAULT_SETTINGS), pages: true }, questions, warnings: [] };
}

$("edit").onclick = () => {
  if (!$("editor").open) $("editor").showModal();
  perform(async () => {
    await reloadQuestions();
    if (!draft?.isChanged) draft = !live.of || status.stage.phase === "over" ? newDraft() : null;
  });
};
$("closeEditor").onclick = () => $("editor").close();

// ---- the list ----

function drawList() {
  const { questions } = shownList();
  const warnings = listWarnings();
  const isEnding = status.stage.finishing || ["judging", "approval", "paying", "over"].includes(status.stage.phase);
  const firstEditable = isDrafting() ? 0 : isEnding ? Infinity : status.stage.q;
  const offered = {
    source: !isRunning(),
    mapping: table,
    settings: isDrafting() && questions.length,
    findings: warnings.length,
    addQuestion: firstEditable <= questions.length,
    reuse: isDrafting() && !questions.length && live.of,
    discard: isDrafting() && draft.isChanged,
  };
  for (const [id, isOffered] of Object.entries(offered)) $(id).hidden = !isOffered;

  write("editorHeading", dotted(isDrafting() && t(live.of ? "nextShow" : "newShow"), t("questions", { n: questions.length })));
  $("warnings").replaceChildren(...warnings.map((text) => element("li", text)));
  if (isNew("questionList", questions, firstEditable)) {
    $("questionList").replaceChildren(...questions.map((question, index) => buildLine(question, index, index >= firstEditable)));
  }
  if (isDrafting()) drawSettings(draft.settings);
}

function listWarnings() {
  const { questions, warnings = [] } = shownList();
  const describe = (question, i) => (lacksPicture(question) ? t("missingPicture", { q: i + 1, name: question.picture }) : []);
  return isDrafting() ? warnings.concat(questions.flatMap(describe)) : warnings;
}

function buildLine(question, index, isEditable) {
  const line = element("li", "", "card");
  const facts = dotted(String(index + 1), t("nSeconds", { n: question.seconds }), question.poll && t("isPoll"));
  line.append(element("p", facts), element("h3", question.text));
  if (question.picture && !lacksPicture(question)) {
    line.append(Object.assign(new Image(), { loading: "lazy", src: question.picture, alt: question.alt || "" }));
  }

  const choices = element("ul", "");
  question.choices.forEach((text, i) => {
    const isRight = rightChoicesOf(question).includes(i);
    choices.append(element("li", `${isRight ? "✓" : letters[i]}  ${text}`, isRight ? "right" : ""));
  });
  line.append(choices, element("p", question.explanation || ""));
  if (!isEditable) return line;

  const remove = () => {
    if (confirm(t("confirmDelete", { q: index + 1 }))) perform(() => saveQuestion({ index, version: shownList().version }));
  };
  const buttons = element("div", "", "buttons");
  buttons.append(
    Object.assign(element("button", t("editQuestion"), "change"), { onclick: () => openForm(index) }),
    Object.assign(element("button", t("deleteQuestion"), "danger"), { onclick: remove })
  );
  line.append(buttons);
  return line;
}

// Without a question it removes the one at the index. A draft has no version.
async function saveQuestion({ index, version }, question) {
  if (!version) {
    draft.questions.splice(index, 1, ...(question ? [question] : []));
    draft.isChanged = true;
  } else {
    await game.call(topic, "edit", { version, q: index + 1, question }).finally(reloadQuestions);
  }
}

$("addQuestion").onclick = () => openForm(shownList().questions.length);
$("reuse").onclick = () => perform(() => {
  draft = newDraft([...live.questions]);
});
$("discard").onclick = () => {
  if (!confirm(t("confirmDiscard"))) return;
  draft = null;
  table = null;
  $("edit").click();
};

// ---- files ----

$("files").onchange = () => {
  const files = [...$("files").files];
  const pictures = files.filter((file) => file.type.startsWith("image/"));
  const [file, ...others] = files.filter((file) => !pictures.includes(file));
  $("files").value = ""; // or the same file could not be chosen again
  if (file && draft?.isChanged && draft.questions.length && !confirm(t("confirmDiscard"))) return;

  perform(async () => {
    if (others.length) throw new Error(t("oneFile"));
    if (!file) return attachPictures(pictures);
    table = null;
    return readFile({ id: await uploadFile(game, file), name: file.name, pictures });
  });
};

async function readFile(file) {
  const { show, defaults, warnings = [], error, table: rows } = await importQuestions(file, live.seconds);
  if (rows) {
    table = file;
    return drawColumns(rows);
  }
  if (error) throw new Error([`${file.name}: ${error}`, ...warnings].join("\n"));

  const { questions, ...options } = show;
  draft = { ...newDraft(questions), warnings, isChanged: true };
  for (const key of Object.keys({ ...defaults, ...options })) {
    if (options[key] !== defaults[key]) draft.settings[key] = options[key];
  }
  if (options.lives) draft.settings.kind = "elimination";
  return attachPictures(file.pictures);
}

// Gives each picture to the questions that name its file. Returns what the host must know.
async function attachPictures(files) {
  const baseName = (path) => path.split(/[\\/]/).pop().normalize().toLowerCase();
  const notes = [];
  for (const file of files) {
    const waiting = (draft?.questions || []).filter((q) => lacksPicture(q) && baseName(q.picture) === baseName(file.name));
    try {
      // A browser does not tell a file's folder, so a/1.png and b/1.png would get the same picture.
      if (new Set(waiting.map((q) => q.picture)).size !== 1) throw new Error(t("unusedPicture", { name: file.name }));
      const { address, warning } = await uploadPicture(game, file);
      for (const question of waiting) question.picture = address;
      if (warning) draft.warnings.push(warning);
    } catch (error) {
      notes.push(error.message);
    }
  }
  return notes.join("\n");
}

function drawColumns(rows) {
  $("columns").replaceChildren(...rows[0].map((heading, column) => {
    const select = element("select", "");
    select.append(...COLUMN_MEANINGS.map((meaning) => new Option(t(`column_${meaning || "none"}`), meaning)));
    const label = element("label", "");
    label.append(element("strong", heading), element("small", dotted(...rows.slice(1).map((row) => row[column]))), select);
    return label;
  }));
}

$("readColumns").onclick = () => perform(async () => {
  const columns = [...$("columns").querySelectorAll("select")].map((select) => select.value);
  const notes = await readFile({ ...table, columns, hasHeadings: $("hasHeadings").checked });
  table = null;
  return notes;
});

// ---- opening the draft ----

function drawSettings({ title = "", kind = "elimination", prize = 0, shuffle = false, shuffle_choices = false, flat = false }) {
  $("showTitle").value = title;
  $("showKind").value = kind;
  $("showPrize").value = prize;
  $("showShuffle").checked = shuffle;
  $("showShuffleChoices").checked = shuffle_choices;
  $("showFlat").checked = flat;
}

$("settings").oninput = () => {
  Object.assign(draft.settings, {
    title: $("showTitle").value, kind: $("showKind").value, prize: $("showPrize").valueAsNumber || 0, shuffle: $("showShuffle").checked,
    shuffle_choices: $("showShuffleChoices").checked, flat: $("showFlat").checked,
  });
  if (draft.settings.flat) draft.settings.speed = false;
  saveDraft();
};

$("settings").onsubmit = (event) => {
  event.preventDefault();
  perform(async () => {
    if (status.stage.phase === "over" && status.export) await downloadResults(game); // the next show replaces them

    const warnings = shortenWarnings(listWarnings());
    const questions = draft.questions.map((question) => (lacksPicture(question) ? { ...question, picture: "" } : question));
    const otherKindsOptions = draft.settings.kind === "points" ? { lives: 0 } : { places: 0, speed: false };
    await game.call(topic, "open", { ...draft.settings, ...otherKindsOptions, questions });
    draft = null;
    await game.call(topic, "prepare", { warnings, seconds: live.seconds });
    await sleep(DOUBLE_TAP_MS); // a second tap would land on the desk, and could start the show
    $("editor").close();
  });
};

function shortenWarnings(warnings) {
  const kept = warnings.slice(0, MAX_WARNINGS);
  if (warnings.length > MAX_WARNINGS) kept[MAX_WARNINGS - 1] = `… +${warnings.length - MAX_WARNINGS + 1}`;
  return kept.map((text) => text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(MAX_WARNING_BYTES)).read));
}

// ---- the form for one question ----

function openForm(index) {
  const question = shownList().questions[index] || { text: "", choices: ["", "", "", ""], seconds: live.seconds || DEFAULT_SECONDS };
  edited = { index, version: shownList().version, picture: question.picture || "" };
  $("questionText").value = question.text;
  $("questionSeconds").value = question.seconds;
  $("questionExplanation").value = question.explanation || "";
  $("questionAlt").value = question.alt || "";
  $("questionPoll").checked = Boolean(question.poll);
  $("questionChoices").replaceChildren();
  question.choices.forEach((text, i) => addChoice(text, rightChoicesOf(question).includes(i)));
  drawFormPicture();
  write("questionNote");
  $("questionDialog").showModal();
}

function addChoice(value, checked) {
  const letter = letters[$("questionChoices").children.length];
  const line = element("div", "");
  line.append(
    Object.assign(element("input", ""), { type: "checkbox", checked, ariaLabel: t("choiceIsRight", { letter }) }),
    Object.assign(element("textarea", ""), { value, rows: 1, placeholder: letter, ariaLabel: letter })
  );
  $("questionChoices").append(line);
  $("addChoice").hidden = letter === letters.at(-1);
}

function drawFormPicture() {
  $("pictureDetails").hidden = !edited.picture;
  $("questionPreview").hidden = !edited.picture || lacksPicture(edited);
  if (!$("questionPreview").hidden) $("questionPreview").src = edited.picture;
}

function readForm() {
  const lines = [...$("questionChoices").children].filter((line) => line.lastChild.value.trim());
  const right = lines.flatMap((line, i) => (line.firstChild.checked ? i : []));
  const poll = $("questionPoll").checked;
  if (lines.length < 2) throw new Error(t("needsChoices"));
  if (!poll && !right.length) throw new Error(t("needsRightChoice"));

  return {
    text: $("questionText").value,
    choices: lines.map((line) => line.lastChild.value),
    seconds: $("questionSeconds").valueAsNumber,
    explanation: $("questionExplanation").value,
    picture: edited.picture,
    alt: edited.picture && $("questionAlt").value,
    ...(poll ? { poll } : { answers: right }),
  };
}

$("addChoice").onclick = () => addChoice("", false);
$("cancelQuestion").onclick = () => $("questionDialog").close();
$("dropPicture").onclick = () => {
  edited.picture = "";
  drawFormPicture();
};

$("questionPicture").onchange = () => {
  const [file] = $("questionPicture").files;
  $("questionPicture").value = "";
  if (!file) return;
  perform(async () => {
    const { address, warning } = await uploadPicture(game, file);
    edited.picture = address;
    drawFormPicture();
    return warning;
  }, "questionNote");
};

$("questionForm").onsubmit = (event) => {
  event.preventDefault();
  perform(async () => {
    await saveQuestion(edited, readForm());
    $("questionDialog").close();
  }, "questionNote");
};
