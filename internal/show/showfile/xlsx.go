package showfile

import (
	"archive/zip"
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"
)

// This file reads the XML of a workbook itself. excelize's iterator drops superscripts and copies a shared text for each cell, and its
// other methods allocate every empty cell before the last one.

const (
	maxXMLBytes    = 4 << 20 // total of the archive's files that are unpacked; pictures are never unpacked
	maxParts       = 10_000
	maxFolderBytes = 100 // of a folder in the archive. Each link from a part in it repeats that name
)

var (
	errTooMuchXML  = errors.New("the workbook unpacks to more than 4 MiB: copy the questions into a new file")
	errTooMuchText = errors.New("the cells have more than 2 MiB of text: use fewer questions")
)

// workbook is an open XLSX file.
type workbook struct {
	parts         map[string]*zip.File // by name in lower case
	xmlBytes      int                  // unpacked so far
	textBytes     int                  // in cells so far. A shared text counts each time
	sharedStrings []xlsxText
	styles        xlsxStyles
	numbers       *numberFormatter
}

// relationship links one part of a workbook to another.
type relationship struct {
	ID     string `xml:"Id,attr"`
	Type   string `xml:",attr"`
	Target string `xml:",attr"`
}

type xlsxSheetEntry struct {
	Name  string `xml:"name,attr"`
	State string `xml:"state,attr"`
	ID    string `xml:"id,attr"`
}

type xlsxRow struct {
	Number   int        `xml:"r,attr"`
	IsHidden bool       `xml:"hidden,attr"`
	Cells    []xlsxCell `xml:"c"`
}

type xlsxMerge struct {
	Range string `xml:"ref,attr"` // such as "B2:B5"
}

// readXLSX reads the first visible sheet that has a header, and names the other sheets that are not empty.
func (im *importer) readXLSX(b []byte) error {
	w := &workbook{numbers: newNumberFormatter()}
	defer w.numbers.scratch.Close()

	sheets, links, err := w.openArchive(b)
	if err != nil {
		return err
	}

	hasTable := false
	var unknownTable []sheetRow
	for _, sheet := range sheets {
		location := fmt.Sprintf("sheet %.40q", sheet.Name)
		rows, err := w.readRows(links[sheet.ID])
		switch isVisible := sheet.State == "" || sheet.State == "visible"; {
		case err != nil && hasTable:
			im.stopImport(location, err.Error())
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", location, err)
		case isVisible && !hasTable && slices.ContainsFunc(rows, isHeader):
			if err := im.readSheet(rows); err != nil {
				return err
			}
			hasTable = true
		case isVisible && !hasTable && len(im.Columns) > 0 && rateTable(rows) > 0:
			if err := im.readUnknownTable(location, rows); err != nil {
				return err
			}
			hasTable = true
		case len(rows) > 0:
			if isVisible && rateTable(unknownTable) == 0 {
				unknownTable = rows
			}
			im.warnSkipped(location, "only the first visible sheet with a header is read")
		}
	}

	if !hasTable {
		return im.readUnknownTable("row 1", unknownTable)
	}
	return nil
}

// openArchive loads what all sheets share. It returns the sheets, and the names of their parts by ID.
func (w *workbook) openArchive(b []byte) ([]xlsxSheetEntry, map[string]string, error) {
	archive, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		return nil, nil, fmt.Errorf("this is not an XLSX file: %w", err)
	} else if len(archive.File) > maxParts {
		return nil, nil, fmt.Errorf("the workbook has more than %d parts: copy the questions into a new file", maxParts)
	}

	w.parts = map[string]*zip.File{}
	for _, file := range archive.File {
		w.parts[strings.ToLower(strings.ReplaceAll(file.Name, `\`, "/"))] = file
	}

	rootLinks, err := w.readRelationships("")
	if err != nil {
		return nil, nil, err
	}
	name := findTarget(rootLinks, "officeDocument", "xl/workbook.xml")
	links, err := w.readRelationships(name)
	if err != nil {
		return nil, nil, err
	}

	var book struct {
		Properties struct {
			Is1904 bool `xml:"date1904,attr"`
		} `xml:"workbookPr"`
		Sheets []xlsxSheetEntry `xml:"sheets>sheet"`
	}
	var shared struct {
		Texts []xlsxText `xml:"si"`
	}
	if err := cmp.Or(
		w.decodePart(name, &book),
		w.decodePart(findTarget(links, "sharedStrings", "xl/sharedStrings.xml"), &shared),
		w.decodePart(findTarget(links, "styles", "xl/styles.xml"), &w.styles),
	); err != nil {
		return nil, nil, err
	} else if len(book.Sheets) == 0 {
		return nil, nil, errors.New("this is not an XLSX file: save it as XLSX or as CSV")
	}

	w.sharedStrings = shared.Texts
	targets := map[string]string{}
	for _, link := range links {
		targets[link.ID] = link.Target
	}
	return book.Sheets, targets, w.numbers.setFormats(w.styles.Formats, book.Properties.Is1904)
}

// decodePart leaves v as it is if the part is missing.
func (w *workbook) decodePart(name string, v any) error {
	file := w.parts[strings.ToLower(name)]
	if file == nil {
		return nil
	}

	// Package zip returns an error for a part that is larger than its header says.
	if file.UncompressedSize64 > uint64(maxXMLBytes-w.xmlBytes) {
		return errTooMuchXML
	}
	w.xmlBytes += int(file.UncompressedSize64)

	r, err := file.Open()
	if err == nil {
		defer r.Close()
		err = xml.NewDecoder(r).Decode(v)
	}
	if err != nil {
		return fmt.Errorf("%.60q is damaged (%.100q): save the file again", name, err.Error())
	}
	return nil
}

// readRelationships returns the links of a part, with the full names of their targets.
func (w *workbook) readRelationships(part string) ([]relationship, error) {
	var list struct {
		Links []relationship `xml:"Relationship"`
	}
	folder, name := path.Split(part)
	if len(folder) > maxFolderBytes {
		return nil, fmt.Errorf("the name %.60q is too long for a part inside an XLSX file: save the file again", part)
	}

	err := w.decodePart(folder+"_rels/"+name+".rels", &list)
	for i, link := range list.Links {
		target, isAbsolute := strings.CutPrefix(link.Target, "/")
		if !isAbsolute {
			target = path.Join(folder, target)
		}
		list.Links[i].Target = target
	}
	return list.Links, err
}

func findTarget(links []relationship, kind, fallback string) string {
	for _, link := range links {
		if path.Base(link.Type) == kind {
			return link.Target
		}
	}
	return fallback
}

// readRows returns the rows of a sheet that are not empty.
func (w *workbook) readRows(part string) ([]sheetRow, error) {
	var sheet struct {
		Rows   []xlsxRow   `xml:"sheetData>row"`
		Merges []xlsxMerge `xml:"mergeCells>mergeCell"`
	}
	if err := w.decodePart(part, &sheet); err != nil {
		return nil, err
	}
	drawnRows, err := w.findDrawings(part)
	if err != nil {
		return nil, err
	}

	var rows []sheetRow
	mergeEnds := findMergeEnds(sheet.Merges)
	mergedUntil := 0
	number := 0
	cells := 0
	for _, source := range sheet.Rows {
		number = cmp.Or(source.Number, number+1)
		row, err := w.convertRow(source)
		cells += len(row.cells)
		if err != nil {
			return nil, fmt.Errorf("row %d: %w", number, err)
		} else if cells > maxCells {
			return nil, errTooManyCells
		} else if len(row.cells) == 0 {
			continue
		}

		row.location = fmt.Sprint("row ", number)
		if source.IsHidden {
			row.markUnplayable("the row is hidden: show it to play it")
		}
		if drawnRows[number] {
			row.noteChange("a picture or a drawing in this row is left out: give its file or address in a column Picture")
		}
		if number <= mergedUntil {
			row.noteChange("a cell that is merged with the one above counts as empty: unmerge and fill it")
		}
		mergedUntil = max(mergedUntil, mergeEnds[number])
		rows = append(rows, row)
	}
	return rows, nil
}

// findMergeEnds returns the last row of merged cells, by their first row.
func findMergeEnds(merges []xlsxMerge) map[int]int {
	ends := map[int]int{}
	for _, merge := range merges {
		from, to, _ := strings.Cut(merge.Range, ":")
		_, first, _ := excelize.CellNameToCoordinates(from) // -1 for a wrong name, which matches no row
		_, last, _ := excelize.CellNameToCoordinates(to)
		ends[first] = max(ends[first], last)
	}
	return ends
}

func (w *workbook) convertRow(source xlsxRow) (row sheetRow, _ error) {
	column := 0 // from 1
	for _, c := range source.Cells {
		column++
		if named, _, err := excelize.CellNameToCoordinates(c.Name); err == nil {
			column = named
		}

		cell, err := w.convertCell(c)
		if err != nil {
			return row, err
		}
		if cell.text != "" || cell.skipReason != "" {
			cell.column = column - 1
			row.cells = append(row.cells, cell)
		}
	}
	return row, nil
}

// findDrawings returns the numbers of the rows in which a picture, a shape or an equation begins.
func (w *workbook) findDrawings(sheetPart string) (map[int]bool, error) {
	links, err := w.readRelationships(sheetPart)
	if err != nil {
		return nil, err
	}

	var drawing struct {
		Anchors []struct {
			Row       *int `xml:"from>row"`
			NestedRow *int `xml:"Choice>twoCellAnchor>from>row"`
		} `xml:",any"`
	}
	err = w.decodePart(findTarget(links, "drawing", ""), &drawing)

	rows := map[int]bool{}
	for _, anchor := range drawing.Anchors {
		if row := cmp.Or(anchor.Row, anchor.NestedRow); row != nil {
			rows[*row+1] = true
		}
	}
	return rows, err
}
