package showfile

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

type xlsxCell struct {
	Name    string    `xml:"r,attr"`
	Type    string    `xml:"t,attr"`
	Style   int       `xml:"s,attr"`
	Value   string    `xml:"v"`
	Formula *struct{} `xml:"f"`
	Inline  *xlsxText `xml:"is"`
}

// xlsxText is a plain text, or runs of text that each have a font.
type xlsxText struct {
	Plain string    `xml:"t"`
	Runs  []xlsxRun `xml:"r"`
}

type xlsxRun struct {
	Text string    `xml:"t"`
	Font *xlsxFont `xml:"rPr"` // nil for the font of the cell
}

type xlsxFont struct {
	Name      *xlsxProperty `xml:"name"`
	RunName   *xlsxProperty `xml:"rFont"`
	Position  *xlsxProperty `xml:"vertAlign"`
	Bold      *xlsxProperty `xml:"b"`
	Italic    *xlsxProperty `xml:"i"`
	Underline *xlsxProperty `xml:"u"`
	Strike    *xlsxProperty `xml:"strike"`
	Color     *xlsxColor    `xml:"color"`
}

type xlsxColor struct {
	RGB string `xml:"rgb,attr"`
}

// emphasis is what can set a word apart from the rest of its cell.
type emphasis struct {
	isBold, isItalic, isUnderlined bool
	color                          string
}

func (f *xlsxFont) findEmphasis() emphasis {
	e := emphasis{isBold: f.Bold.isOn(), isItalic: f.Italic.isOn(), isUnderlined: f.Underline.isOn()}
	if f.Color != nil && f.Color.RGB != "FF000000" { // black is the default
		e.color = f.Color.RGB
	}
	return e
}

type xlsxProperty struct {
	Value string `xml:"val,attr"`
}

func (p *xlsxProperty) isOn() bool {
	return p != nil && p.Value != "0" && p.Value != "false" && p.Value != "none"
}

func (p *xlsxProperty) hasValue(value string) bool { return p != nil && p.Value == value }

func (f *xlsxFont) findScript() *script {
	switch {
	case f.Position.hasValue("superscript"):
		return superscript
	case f.Position.hasValue("subscript"):
		return subscript
	}
	return nil
}

type xlsxStyles struct {
	Formats []xlsxFormat `xml:"numFmts>numFmt"`
	Fonts   []*xlsxFont  `xml:"fonts>font"`
	Cells   []struct {
		Format int `xml:"numFmtId,attr"`
		Font   int `xml:"fontId,attr"`
	} `xml:"cellXfs>xf"`
}

type xlsxFormat struct {
	ID   int    `xml:"numFmtId,attr"`
	Code string `xml:"formatCode,attr"`
}

// findStyle returns the number format and the font of a cell's style.
func (s xlsxStyles) findStyle(index int) (format int, font *xlsxFont) {
	font = &xlsxFont{}
	if index < 0 || index >= len(s.Cells) {
		return 0, font
	}

	style := s.Cells[index]
	if style.Font >= 0 && style.Font < len(s.Fonts) {
		font = s.Fonts[style.Font]
	}
	return style.Format, font
}

// convertCell returns the text that a spreadsheet program shows in a cell.
func (w *workbook) convertCell(c xlsxCell) (cell sheetCell, _ error) {
	format, font := w.styles.findStyle(c.Style)
	text := xlsxText{Plain: c.Value}
	switch {
	case c.Inline != nil:
		text = *c.Inline
	case c.Value == "":
		if c.Formula != nil && c.Type != "str" {
			cell.markUnplayable("a formula has no result: open the file in a spreadsheet program, and save it")
		}
	case c.Type == "s":
		index, err := strconv.Atoi(strings.TrimSpace(c.Value))
		if err != nil || index < 0 || index >= len(w.sharedStrings) {
			cell.markUnplayable("the text of a cell is missing from the file: save it again")
			break
		}
		text = w.sharedStrings[index]
	case c.Type == "e":
		cell.markUnplayable("a cell has the error %.20q, or a picture: write a text into it", c.Value)
	case c.Type == "b":
		text.Plain = map[bool]string{false: "FALSE", true: "TRUE"}[c.Value != "0" && c.Value != "false"]
	case c.Type == "" || c.Type == "n":
		text.Plain = w.numbers.formatNumber(c.Value, format, &cell.findings)
	}

	runs := append([]xlsxRun{{Text: text.Plain}}, text.Runs...)
	for _, run := range runs {
		w.textBytes += len(run.Text) + 1
	}
	if w.textBytes > maxTextBytes {
		return cell, errTooMuchText
	}

	cell.text = cell.convertRuns(runs, font)
	return cell, nil
}

// convertRuns joins the runs of a cell. Emphasis of a whole cell is only decoration, but that of one word may be what the question asks.
func (f *findings) convertRuns(runs []xlsxRun, cellFont *xlsxFont) string {
	var text strings.Builder
	emphases := map[emphasis]bool{}
	for _, run := range runs {
		plain := unescapeXLSX(run.Text)
		if strings.TrimSpace(plain) == "" {
			text.WriteString(plain)
			continue
		}

		font := cmp.Or(run.Font, cellFont)
		emphases[font.findEmphasis()] = true
		if len(emphases) > 1 || font.Strike.isOn() {
			f.noteChange(lostEmphasis)
		}
		if name := cmp.Or(font.RunName, font.Name); name.hasValue("Symbol") || name.hasValue("Wingdings") {
			f.noteChange("%.40q is shown as letters, not in the font %s: type the symbols themselves", plain, name.Value)
		}

		if s := font.findScript(); s != nil {
			plain = f.convertScript(plain, s)
		}
		text.WriteString(plain)
	}
	return strings.TrimSpace(lineEnds.Replace(text.String()))
}

// xlsxEscape matches how Excel writes a character that XML cannot hold, such as _x000D_ for a carriage return.
var xlsxEscape = regexp.MustCompile(`_x[0-9A-Fa-f]{4}_`)

func unescapeXLSX(text string) string {
	return xlsxEscape.ReplaceAllStringFunc(text, func(escape string) string {
		code, _ := strconv.ParseUint(strings.Trim(escape, "_x"), 16, 16)
		return string(rune(code))
	})
}

// These limit the number and length of a workbook's own number formats. Excel has the same limits.
const maxFormats, maxFormatBytes = 250, 255

// localDateFormats replace the built-in formats that look different in each country. 01/02 would be another day for some players.
var localDateFormats = map[int]string{14: "yyyy-mm-dd", 22: "yyyy-mm-dd hh:mm"}

// numberFormatter applies number formats, so that 0.25 is "25%" if the sheet shows that. excelize does this only for cells, so each
// number passes through one cell of a scratch workbook.
type numberFormatter struct {
	scratch *excelize.File
	codes   map[int]string // the workbook's own formats, by ID
	styles  map[int]int    // in scratch, by the format's ID
}

func newNumberFormatter() *numberFormatter {
	return &numberFormatter{scratch: excelize.NewFile(), codes: map[int]string{}, styles: map[int]int{}}
}

func (n *numberFormatter) setFormats(formats []xlsxFormat, is1904 bool) error {
	for _, format := range formats {
		hasHugeDenominator := strings.Contains(format.Code, "??????????") // it would overflow in excelize
		if len(n.codes) < maxFormats && len(format.Code) <= maxFormatBytes && !hasHugeDenominator {
			n.codes[format.ID] = format.Code
		}
	}
	return n.scratch.SetWorkbookProps(&excelize.WorkbookPropsOptions{Date1904: &is1904})
}

func (n *numberFormatter) formatNumber(value string, format int, f *findings) string {
	// excelize searches forever for the fraction of infinity.
	if number, err := strconv.ParseFloat(value, 64); err != nil || math.IsInf(number, 0) || math.IsNaN(number) {
		return value
	}

	const sheet, cell = "Sheet1", "A1"
	style, isKnown := n.findStyle(format)
	err := cmp.Or(n.scratch.SetCellDefault(sheet, cell, value), n.scratch.SetCellStyle(sheet, cell, cell, style))
	text, readErr := n.scratch.GetCellValue(sheet, cell)
	if err != nil || readErr != nil || strings.TrimSpace(text) == "" {
		text = value
		isKnown = false
	}

	if !isKnown {
		f.noteChange("the number %.40q is shown without its format: write it as text", text)
	} else if localDateFormats[format] != "" && n.codes[format] == "" {
		f.noteChange("a date is written as %.40q: format the cell as text to choose another way", text)
	}
	return zeroBeforeFraction.ReplaceAllString(text, "$1$2")
}

// zeroBeforeFraction matches "0 3/4", which excelize writes where Excel shows "3/4".
var zeroBeforeFraction = regexp.MustCompile(`^(-?)0 +(\d+/\d+ *)$`)

// findStyle returns the style of scratch that has this format.
func (n *numberFormatter) findStyle(format int) (style int, isKnown bool) {
	if style, ok := n.styles[format]; ok {
		return style, true
	}

	// The other built-in formats are currencies and dates that depend on the country.
	isBuiltIn := format >= 0 && format <= 4 || format >= 9 && format <= 22 || format >= 37 && format <= 49
	options := &excelize.Style{NumFmt: format}
	if code := cmp.Or(n.codes[format], localDateFormats[format]); code != "" {
		options = &excelize.Style{CustomNumFmt: &code}
	} else if !isBuiltIn {
		return 0, false
	}

	style, err := n.scratch.NewStyle(options)
	if err != nil {
		return 0, false
	}
	n.styles[format] = style
	return style, true
}
