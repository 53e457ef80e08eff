module lapse

go 1.27
